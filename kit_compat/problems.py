"""Errors of the broker, made from what pika raised."""

from common.errors import BrokerUnavailable


def no_broker(urls: tuple[str, ...], error: BaseException | None = None) -> BrokerUnavailable:
    unavailable = BrokerUnavailable("no broker answers", "unreachable", urls)
    unavailable.__cause__ = error
    return unavailable


def lost(error: BaseException) -> BrokerUnavailable:
    unavailable = BrokerUnavailable("the connection broke", "lost")
    unavailable.__cause__ = error
    return unavailable
