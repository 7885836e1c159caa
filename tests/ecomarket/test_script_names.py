"""A script's claim to a name ends only if its source shows that it no longer has that name."""

import pytest

from ecomarket.consuming.script_names import may_have_name


@pytest.mark.parametrize(
    "source",
    [
        "Consumer('coupon', options)",
        "Consumer(options=options, name='coupon')",
        "NAME = 'coupon'\nConsumer(NAME)",
        "NAME = 'sms'\nif late: NAME = other()\nConsumer(NAME)",
        "from names import NAME\nConsumer(NAME)",
        "Consumer(Path(__file__).stem)",
        "Consumer('sms') if sms else Consumer('coupon')",
        "import my_consumer\nmy_consumer.main()",
        "import runpy\nrunpy.run_path(path)",
        "from ecomarket.consumer import Consumer as Base",
        "Consumer('sms'",
    ],
)
def test_a_script_that_may_still_run_the_consumer_keeps_its_name(tmp_path, source):
    (tmp_path / "script.py").write_text(source)
    assert may_have_name(tmp_path / "script.py", "coupon")


@pytest.mark.parametrize(
    "source",
    [
        "Consumer('sms', options)",
        "Consumer('sms')  # Consumer('coupon')\nreport = {'coupon': 1}",
        "NAME = 'sms'\nConsumer(NAME)",
        "import json, pika\nprint('coupon')",
        "",
    ],
)
def test_a_script_with_another_name_or_without_a_consumer_has_given_its_name_up(tmp_path, source):
    (tmp_path / "script.py").write_text(source)
    assert not may_have_name(tmp_path / "script.py", "coupon")
