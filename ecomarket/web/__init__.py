"""The HTTP server of users_service.py: a JSON object goes in, and a JSON object comes out.

_server    listens, and stops
_handler   answers one request
_reading   reads its target and its body, as RFC 9112 says
_bad_json  says what is wrong with a body that is no JSON object
_origins   says which web pages may call
"""

from ecomarket.events import InvalidUser
from ecomarket.web._handler import SILENCE_S
from ecomarket.web._messages import Refusal, Request, Response, Routes
from ecomarket.web._reading import MAX_BODY_BYTES
from ecomarket.web._server import POLL_S, STOP_TIMEOUT_S, serving
from terminal.config import ConfigError, KitError
from terminal.stopping import stop_on_signals

__all__ = ["Refusal", "Request", "Response", "Routes", "serving"]
# Released programs may import these from here too.
__all__ += ["MAX_BODY_BYTES", "POLL_S", "SILENCE_S", "STOP_TIMEOUT_S"]
__all__ += ["ConfigError", "InvalidUser", "KitError", "stop_on_signals"]
