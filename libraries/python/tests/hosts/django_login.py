"""A Django login that lets other requests run between its two tokens."""

import asyncio
import os
import time

from django.conf import settings
from django.core.asgi import get_asgi_application
from django.core.wsgi import get_wsgi_application
from django.http import JsonResponse
from django.urls import path

settings.configure(
    SECRET_KEY=os.environ["JWT_SECRET"],
    ROOT_URLCONF=__name__,
    ALLOWED_HOSTS=["127.0.0.1"],
    INSTALLED_APPS=["django.contrib.auth", "django.contrib.contenttypes", "revokd.django"],
)
wsgi, asgi = get_wsgi_application(), get_asgi_application()

from django.contrib.auth.models import User  # noqa: E402
from rest_framework_simplejwt.tokens import AccessToken, RefreshToken  # noqa: E402


def login(_):
    refresh = RefreshToken.for_user(User(id=1))
    time.sleep(0.05)  # so that concurrent logins overlap between their two tokens
    return JsonResponse([refresh["sid"], AccessToken.for_user(User(id=1))["sid"]], safe=False)


async def login_async(_):
    access = AccessToken.for_user(User(id=1))
    await asyncio.sleep(0.05)  # so that concurrent logins overlap between their two tokens
    return JsonResponse([RefreshToken.for_user(User(id=1))["sid"], access["sid"]], safe=False)


urlpatterns = [path("", login), path("async", login_async)]
