"""Logouts that work beside a node with the project's key and beside one without a key. None may log a refusal."""

import contextlib
from datetime import timedelta
from unittest import mock

from django.test import RequestFactory
from keyless import OTHER, KeySet
from logouts import post
from rest_framework.decorators import api_view, authentication_classes
from rest_framework.response import Response
from rest_framework_simplejwt import authentication, serializers, state, tokens, views
from rest_framework_simplejwt.backends import TokenBackend
from rest_framework_simplejwt.token_blacklist.models import BlacklistedToken, OutstandingToken
from suite import Browser, WithUser, active

from revokd import simplejwt

PROJECT = state.token_backend


class Renamed(tokens.RefreshToken):
    token_type = "renewal"


class ByAttribute(tokens.RefreshToken):
    _token_backend = PROJECT


class ByProperty(tokens.RefreshToken):
    token_backend = property(lambda _: PROJECT)


class ByMethod(tokens.RefreshToken):
    def get_token_backend(self):
        return PROJECT


class Renewal(serializers.TokenRefreshSerializer):
    pass


class Extended(TokenBackend):
    def decode(self, token, verify=True):
        return {**super().decode(token, verify), "seen": True}


class InOwnHeader(authentication.JWTAuthentication):
    def get_header(self, request):
        return request.headers["X-Login"].encode()


def expired(token):
    token.set_exp(lifetime=timedelta(seconds=-5))
    return token


def backends():
    for backend in PROJECT, KeySet(), Extended("HS256", PROJECT.signing_key):
        yield type(backend).__name__, mock.patch.object(state, "token_backend", backend)


@contextlib.contextmanager
def only_known_to(kind):
    """The class of the refresh tokens has the node's key, and SIMPLE_JWT another."""
    with (
        mock.patch.object(state, "token_backend", OTHER),
        mock.patch.object(tokens.api_settings, "TOKEN_REFRESH_SERIALIZER", "setups.Renewal"),
        mock.patch.object(Renewal, "token_class", kind),
    ):
        yield


class Setups(WithUser):
    def test_end_session_takes_either_token_even_if_it_has_expired(self):
        ways = {
            "refresh": lambda login: (str(login), None),
            "access": lambda login: (None, login.access_token),
            "expired access": lambda login: (None, expired(login.access_token)),
            "expired access and refresh": lambda login: (str(login), expired(login.access_token)),
            "expired refresh": lambda login: (str(expired(login)), None),
        }
        for name, backend in backends():
            for way, sent in ways.items():
                with self.subTest(backend=name, way=way), backend:
                    login = Renamed.for_user(self.user)
                    sibling = login.access_token
                    self.assertIsNotNone(post(simplejwt.end_session, *sent(login)))
                    self.assertEqual(active(sibling), [False])

    def test_end_session_takes_a_refresh_token_whose_class_has_a_backend(self):
        for kind in ByAttribute, ByProperty, ByMethod:
            with self.subTest(kind.__name__), only_known_to(kind):
                refresh = str(kind.for_user(self.user))
                post(simplejwt.end_session, refresh)
                self.assertEqual(active(refresh), [False])

    def test_end_session_ignores_what_a_client_sends_for_a_missing_token(self):
        access = tokens.AccessToken.for_user(self.user)
        post(simplejwt.end_session, "undefined", access)
        self.assertEqual(active(access), [False])

    def test_a_view_with_its_own_authentication_class_logs_out(self):
        @api_view(["POST"])
        @authentication_classes([InOwnHeader])
        def view(request):
            return Response(simplejwt.logout(request).outcome)

        for name, backend in backends():
            with self.subTest(name), backend:
                login = tokens.RefreshToken.for_user(self.user)
                simplejwt.Middleware(view)(
                    RequestFactory().post("/", headers={"X-Login": f"Bearer {login.access_token}"})
                )
                self.assertEqual(active(login), [False])

    def test_the_blacklist_view_logs_out(self):
        for name, backend in backends():
            with self.subTest(name), backend:
                refresh = str(tokens.RefreshToken.for_user(self.user))
                request = RequestFactory().post("/", {"refresh": refresh}, "application/json")
                response = simplejwt.Middleware(views.TokenBlacklistView.as_view())(request)
                self.assertEqual((response.status_code, active(refresh)), (200, [False]))

    def test_dj_rest_auth_logs_out_with_either_cookie(self):
        for name, backend in backends():
            for lost in "access", "refresh":
                with self.subTest(backend=name, lost=lost), backend:
                    browser = Browser(self.user)
                    both = [browser.cookies[cookie].value for cookie in ("access", "refresh")]
                    del browser.cookies[lost]
                    browser.post("/logout/")
                    self.assertEqual(active(*both), [False, False])


class Rows(WithUser):
    """These need the app token_blacklist."""

    def test_a_row_ends_a_token_without_a_session_whose_class_has_a_backend(self):
        with only_known_to(ByAttribute):
            refresh = ByAttribute.for_user(self.user)
            del refresh["sid"]
            OutstandingToken.objects.update(token=str(refresh))
            BlacklistedToken.objects.create(token=OutstandingToken.objects.get())
            self.assertEqual(active(refresh), [False])
