"""SimpleJWT with rotation and its blacklist, dj-rest-auth, and the views that projects write themselves."""

# ruff: noqa: E402

import contextlib
import functools

from common import COOKIES, SECRET, SETTINGS
from django.conf import settings
from django.core.asgi import get_asgi_application

settings.configure(
    SECRET_KEY=SECRET,
    ROOT_URLCONF=__name__,
    ALLOWED_HOSTS=["127.0.0.1"],
    DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "file:db?mode=memory&cache=shared"}},
    INSTALLED_APPS=[
        "django.contrib.auth",
        "django.contrib.contenttypes",
        "rest_framework_simplejwt.token_blacklist",
        "dj_rest_auth",
        "revokd.django",
    ],
    REST_FRAMEWORK={"DEFAULT_AUTHENTICATION_CLASSES": ["dj_rest_auth.jwt_auth.JWTCookieAuthentication"]},
    REST_AUTH={
        "USE_JWT": True,
        "TOKEN_MODEL": None,
        "SESSION_LOGIN": False,
        "JWT_AUTH_HTTPONLY": COOKIES,
        **({"JWT_AUTH_COOKIE": "access", "JWT_AUTH_REFRESH_COOKIE": "refresh"} if COOKIES else {}),
    },
    SIMPLE_JWT={"ROTATE_REFRESH_TOKENS": True, "BLACKLIST_AFTER_ROTATION": True},
    REVOKD=SETTINGS,
)
app = get_asgi_application()

from dj_rest_auth.views import LogoutView
from django.contrib.auth.models import User
from django.core.management import call_command
from django.urls import path
from rest_framework import decorators, permissions, serializers
from rest_framework.response import Response
from rest_framework_simplejwt import views
from rest_framework_simplejwt.exceptions import TokenError
from rest_framework_simplejwt.token_blacklist.models import BlacklistedToken, OutstandingToken
from rest_framework_simplejwt.tokens import RefreshToken

from revokd import simplejwt


def view(action, login=True):
    @functools.wraps(action)
    def respond(request):
        try:
            action(request, (request.COOKIES if COOKIES else request.data).get("refresh", ""))
        except (TokenError, OutstandingToken.DoesNotExist):
            return Response(status=401)
        return Response()

    needs_login = decorators.permission_classes([permissions.IsAuthenticated])
    return decorators.api_view(["POST"])((needs_login if login else decorators.authentication_classes([]))(respond))


def make_rows(_, raw):
    token = RefreshToken(raw, verify=False)
    User.objects.get_or_create(id=token["user_id"], username=token["user_id"])
    token.outstand()
    OutstandingToken.objects.filter(jti=token["jti"]).update(token=raw)


def usual(_, raw):
    RefreshToken(raw).blacklist()


def parse(_, raw):
    return RefreshToken(raw)


def by_helper(request, raw):
    parse(request, raw).blacklist()


class LogoutSerializer(serializers.Serializer):
    refresh = serializers.CharField()

    def validate_refresh(self, raw):
        return RefreshToken(raw)

    def save(self):
        self.validated_data["refresh"].blacklist()


def by_serializer(_, raw):
    serializer = LogoutSerializer(data={"refresh": raw})
    serializer.is_valid(raise_exception=True)
    serializer.save()


def by_row(_, raw):
    BlacklistedToken.objects.get_or_create(token=OutstandingToken.objects.get(token=raw))


def all_rows(request, _):
    for row in OutstandingToken.objects.filter(user=request.user):
        BlacklistedToken.objects.get_or_create(token=row)


def other_rows(request, raw):
    for row in OutstandingToken.objects.filter(user=request.user).exclude(jti=RefreshToken(raw)["jti"]):
        BlacklistedToken.objects.get_or_create(token=row)


def other_tokens(request, raw):
    for row in OutstandingToken.objects.filter(user=request.user).exclude(token=raw):
        with contextlib.suppress(TokenError):
            RefreshToken(row.token).blacklist()


def access_of(request):
    return request.COOKIES.get("access") or request.headers.get("Authorization", "").removeprefix("Bearer ")


class RenewBoth(views.TokenRefreshView):
    def post(self, request):
        return super().post(request) if access_of(request) else Response(status=401)


VIEWS = {
    "renew": views.TokenRefreshView.as_view(),
    "renew-both": RenewBoth.as_view(),
    "public": view(parse, login=False),
    "other-rows": view(other_rows),
    "other-tokens": view(other_tokens),
    "logout": view(simplejwt.logout),
    "logout-rest-auth": LogoutView.as_view(),
    "logout-blacklist-view": views.TokenBlacklistView.as_view(),
    "logout-blacklist": view(usual),
    "logout-blacklist-public": view(usual, login=False),
    "logout-blacklist-helper": view(by_helper),
    "logout-blacklist-serializer": view(by_serializer),
    "logout-blacklist-row": view(by_row),
    "logout-blacklist-rows": view(all_rows),
    "logout-stated": view(simplejwt.end_session, login=False),
}
ROUTES = list(VIEWS)
VIEWS.update(me=view(lambda *_: None), rows=view(make_rows, login=False))
urlpatterns = [path(name, one) for name, one in VIEWS.items()]
call_command("migrate", verbosity=0)
