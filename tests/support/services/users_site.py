"""The manage.py and the WSGI module for the Django application of docs/en/services/outbox.md."""

import json
import os
from urllib.parse import urlsplit

from django.conf import settings
from django.core.management import execute_from_command_line
from django.core.wsgi import get_wsgi_application
from django.db import IntegrityError
from django.http import HttpRequest, JsonResponse
from django.urls import path

SERVER = urlsplit(os.environ["DATABASE_URL"])


def create_user(request: HttpRequest) -> JsonResponse:
    from users.models import register  # a model needs the settings below

    try:
        return JsonResponse({"user_id": register(json.loads(request.body)["email"]).id}, status=201)
    except IntegrityError:
        return JsonResponse({"error": "That address is already registered."}, status=409)


urlpatterns = [path("users", create_user)]
settings.configure(
    INSTALLED_APPS=["users"],
    ROOT_URLCONF=__name__,
    ALLOWED_HOSTS=["127.0.0.1"],
    DATABASES={
        "default": {
            "ENGINE": "django.db.backends.postgresql",
            "HOST": SERVER.hostname,
            "PORT": SERVER.port,
            "USER": SERVER.username,
            "NAME": SERVER.path[1:],
        }
    },
)
application = get_wsgi_application()
if __name__ == "__main__":
    execute_from_command_line()
