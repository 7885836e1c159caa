"""A Django project for the page's application, with trouble between a write and its commit."""

import trouble
from django.conf import settings
from django.core.management import execute_from_command_line
from django.db.models.signals import post_save

settings.configure(
    INSTALLED_APPS=["sensors"],
    DEFAULT_AUTO_FIELD="django.db.models.AutoField",
    DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "app.db"}},
)
post_save.connect(
    lambda instance, **_: trouble.cause(instance.value), "sensors.Reading", weak=False
)
execute_from_command_line()
