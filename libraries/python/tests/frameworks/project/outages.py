"""Authentication classes that catch every exception, so that a dead cookie does not block the login."""

import contextlib
import itertools
from unittest import mock

from asgiref.sync import async_to_sync
from django.contrib.auth.models import AnonymousUser, User
from django.http import HttpResponseRedirect
from django.test import AsyncClient, TestCase, override_settings
from django.urls import path
from rest_framework import authentication, exceptions, permissions
from rest_framework.response import Response
from rest_framework.views import APIView
from rest_framework_simplejwt import tokens
from rest_framework_simplejwt.authentication import JWTAuthentication
from rest_framework_simplejwt.views import TokenObtainPairView

from revokd import Unknown, simplejwt
from revokd.testing import FakeNodeMixin


class Silent(JWTAuthentication):
    def parse(self, text):
        return self.get_validated_token(text)

    def failed(self):
        return None

    def authenticate(self, request):
        try:
            token = self.parse(request.COOKIES["access"])
            return self.get_user(token), token
        except Exception:
            return self.failed()


class Failing(Silent):
    def failed(self):
        raise exceptions.AuthenticationFailed


class Anonymous(Silent):
    def failed(self):
        return AnonymousUser(), None


class Forbidding(Silent):
    def authenticate_header(self, request):
        return None  # REST framework then answers 403.


class OwnParser(Silent):
    def parse(self, text):
        simplejwt.client().allow(text)
        return tokens.AccessToken(text, verify=False)


class Renewing(Silent):
    def parse(self, text):
        return tokens.RefreshToken(self.refresh).access_token


class ApiKey(authentication.BaseAuthentication):
    def authenticate(self, request):
        return None, "key"


class Session(authentication.BaseAuthentication):
    def authenticate(self, request):
        return User.objects.get(), None


class Raising(permissions.BasePermission):
    def has_permission(self, request, view):
        if not request.user.is_authenticated:
            raise exceptions.PermissionDenied
        return True


class Owner(permissions.BasePermission):
    def has_object_permission(self, request, view, obj):
        return request.user.is_authenticated


class Page(APIView):
    def get(self, request):
        self.check_object_permissions(request, None)
        return Response()


class Lenient(APIView):
    """A public page that asks the permissions only to choose what it shows."""

    def initial(self, request):
        with contextlib.suppress(exceptions.NotAuthenticated):
            super().initial(request)

    def get(self, request):
        with contextlib.suppress(exceptions.NotAuthenticated):
            self.check_permissions(request)
        return Response()


class Redirecting(Page):
    def get_exception_handler(self):
        return lambda error, _: HttpResponseRedirect("/login") if error.status_code == 401 else Response(status=503)


def page(name, kinds, permission=permissions.IsAuthenticated, view=Page):
    return path(name, view.as_view(authentication_classes=kinds, permission_classes=[permission]))


def early(get_response):
    """Middleware that moves a valid cookie into the header."""

    def middleware(request):
        with contextlib.suppress(Exception):
            request.META["HTTP_AUTHORIZATION"] = f"Bearer {tokens.AccessToken(request.COOKIES['access']).token}"
        return get_response(request)

    return middleware


PRIVATE = [page(kind.__name__, [kind]) for kind in (Silent, Failing, Anonymous, Forbidding, OwnParser)]
PRIVATE += [page(permission.__name__, [Silent], permission) for permission in (Raising, Owner)]
PRIVATE += [page("redirecting", [Silent], view=Redirecting)]
urlpatterns = [
    *PRIVATE,
    page("renewing", [Renewing]),
    page("early", [JWTAuthentication]),
    page("public", [Silent], permissions.AllowAny),
    page("lenient", [Silent], view=Lenient),
    page("session", [Silent, Session]),
    page("session-admin", [Silent, Session], permissions.IsAdminUser),
    page("key-admin", [Silent, ApiKey], permissions.IsAdminUser),
    path("login", TokenObtainPairView.as_view(authentication_classes=[Silent])),
]


@override_settings(ROOT_URLCONF=__name__)
class Swallowed(FakeNodeMixin, TestCase):
    def setUp(self):
        super().setUp()
        self.refresh = tokens.RefreshToken.for_user(User.objects.create_user("ann", password="tulip"))
        self.client.cookies["access"] = str(self.refresh.access_token)

    def get(self, name):
        return self.client.get(f"/{name}").status_code

    def get_by_asgi(self, name):
        client = AsyncClient()
        client.cookies = self.client.cookies
        return async_to_sync(client.get)(f"/{name}").status_code

    def test_a_rejection_that_an_outage_has_caused_is_503(self):
        for route, get in itertools.product(PRIVATE, (self.get, self.get_by_asgi)):
            with self.subTest(str(route.pattern), by=get.__name__):
                with self.revokd_node.outage():
                    self.assertEqual(get(route.pattern), 503)
                self.assertEqual(get(route.pattern), 200)

    def test_so_is_that_of_a_refresh_token(self):
        with mock.patch.object(Renewing, "refresh", str(self.refresh), create=True), self.revokd_node.outage():
            self.assertEqual(self.get("renewing"), 503)

    @override_settings(MIDDLEWARE=["revokd.simplejwt.Middleware", "outages.early"])
    def test_so_is_that_after_middleware_has_caught_the_error(self):
        with self.revokd_node.outage():
            self.assertEqual(self.get("early"), 503)
        self.assertEqual(self.get("early"), 200)

    def test_public_pages_and_the_login_keep_their_answers(self):
        with self.revokd_node.outage():
            logins = [self.client.post("/login", {"username": "ann", "password": word}) for word in ("tulip", "rose")]
            self.assertEqual([login.status_code for login in logins], [200, 401])
            self.assertEqual([self.get("public"), self.get("lenient")], [200, 200])

    def test_a_request_that_another_class_accepts_keeps_its_answer(self):
        with self.revokd_node.outage():
            self.assertEqual([self.get("session"), self.get("session-admin"), self.get("key-admin")], [200, 403, 403])

    def test_the_next_request_without_a_valid_token_is_401(self):
        for get in self.get, self.get_by_asgi:
            with self.revokd_node.outage():
                self.client.cookies["access"] = str(self.refresh.access_token)
                self.assertEqual(get("public"), 200)
                self.client.cookies["access"] = "junk"
                self.assertEqual(get("Silent"), 401)

    def test_a_revoked_token_is_401(self):
        simplejwt.client().logout(str(self.refresh))
        self.assertEqual([self.get("Silent"), self.get("OwnParser"), self.get("redirecting")], [401, 401, 302])

    def test_a_token_that_no_retry_can_judge_is_401_so_that_its_user_logs_in_again(self):
        with mock.patch("revokd.Revokd.allow", side_effect=Unknown("too many to check", "probes")):
            self.assertEqual(self.get("Silent"), 401)
