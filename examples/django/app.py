"""A Django REST framework application with SimpleJWT whose logouts count: it asks revokd."""

import json
import os
import sys
import time
import urllib.request
from datetime import datetime

import django
from django.conf import settings
from django.core.management import call_command, execute_from_command_line
from django.urls import path

settings.configure(
    SECRET_KEY="super-secret",  # as in the file that revokd reads
    INSTALLED_APPS=["django.contrib.auth", "django.contrib.contenttypes", "rest_framework"],
    DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "users.sqlite3"}},
    ROOT_URLCONF="__main__",
    ALLOWED_HOSTS=["127.0.0.1"],
    USE_TZ=True,
)
django.setup()

from django.contrib.auth.models import User
from rest_framework.exceptions import APIException, AuthenticationFailed, ValidationError
from rest_framework.permissions import IsAuthenticated
from rest_framework.request import Request
from rest_framework.response import Response
from rest_framework.views import APIView
from rest_framework_simplejwt.authentication import JWTAuthentication
from rest_framework_simplejwt.tokens import RefreshToken, Token
from rest_framework_simplejwt.views import TokenObtainPairView, TokenRefreshView


# What revokd adds begins here.

REVOKD = os.environ.get("REVOKD_ADDR", "http://127.0.0.1:7950") + "/revokd.v1.RevocationService/"
http = urllib.request.build_opener(urllib.request.ProxyHandler({}))  # tokens pass no proxy


class Refused(APIException):
    status_code = 503


def revokd(method: str, **question: object) -> dict:
    body = json.dumps(question).encode()
    call = urllib.request.Request(REVOKD + method, body, {"Content-Type": "application/json"})
    try:
        with http.open(call, timeout=5) as answer:
            return json.load(answer)
    except OSError as error:  # revokd does not answer, or says 400: that is no token
        refused = Refused(f"revokd: {error}")
        refused.status_code = 400 if getattr(error, "code", 0) == 400 else 503
        raise refused from error


def check(token: str) -> None:
    answer = revokd("Check", token=token)
    if answer["verdict"] == "VERDICT_REVOKED" or answer.get("unknownCause") == "expired":
        raise AuthenticationFailed("Logged out")
    if answer["verdict"] != "VERDICT_ACTIVE":
        raise Refused("revokd cannot judge the token")


class Authentication(JWTAuthentication):
    def get_validated_token(self, raw_token: bytes) -> Token:
        token = super().get_validated_token(raw_token)
        check(raw_token.decode())
        return token


class PrivateView(APIView):
    authentication_classes = [Authentication]  # or in settings: DEFAULT_AUTHENTICATION_CLASSES
    permission_classes = [IsAuthenticated]


class Refresh(TokenRefreshView):
    def post(self, request: Request, *args: object, **kwargs: object) -> Response:
        response = super().post(request, *args, **kwargs)
        check(request.data["refresh"])
        return response


class Logout(APIView):
    authentication_classes = permission_classes = ()  # also with an access token that has expired

    def post(self, request: Request) -> Response:
        access = request.headers.get("Authorization", "").removeprefix("Bearer ")
        for token in (access, request.data.get("refresh")):
            revokd("Revoke", token=token)
        return Response({})


class LogoutEverywhere(PrivateView):
    def post(self, request: Request) -> Response:
        revokd("Revoke", who={"user": request.user.id})
        return Response({})


class Password(PrivateView):
    def post(self, request: Request) -> Response:
        if not request.data.get("password"):
            raise ValidationError("There is no password")
        request.user.set_password(request.data["password"])
        revokd("Revoke", who={"user": request.user.id})  # first: if this fails, nothing has changed
        request.user.save()
        answer = revokd("Revoke", who={"user": request.user.id})  # again: for logins with the old password meanwhile
        # Access tokens have the iat of their refresh token, so this session needs new ones. They count in a second.
        usable = datetime.fromisoformat(answer["usableAfter"].replace("Z", "+00:00"))
        time.sleep(max(0, usable.timestamp() - time.time()))
        refresh = RefreshToken.for_user(request.user)
        return Response({"access": str(refresh.access_token), "refresh": str(refresh)})


class Me(PrivateView):
    def delete(self, request: Request) -> Response:
        revokd("Block", who={"user": request.user.id})
        request.user.delete()
        return Response({})

    # The rest is as it was, but for Refresh in place of TokenRefreshView.

    def get(self, request: Request) -> Response:
        return Response({"user": request.user.id})


urlpatterns = [
    path("login", TokenObtainPairView.as_view()),
    path("refresh", Refresh.as_view()),
    path("logout", Logout.as_view()),
    path("logout-everywhere", LogoutEverywhere.as_view()),
    path("password", Password.as_view()),
    path("me", Me.as_view()),
]

if __name__ == "__main__":
    call_command("migrate", verbosity=0)
    for name, password in (("ann", "tulip"), ("bob", "daisy")):
        if not User.objects.filter(username=name).exists():
            User.objects.create_user(name, password=password)
    execute_from_command_line(sys.argv)
