"""Logout views. libraries/logouts has the table of tokens and routes."""

import contextlib
import time
from datetime import timedelta
from unittest import mock

import jwt
import time_machine
from django.conf import settings
from django.contrib.auth import get_user_model
from django.test import RequestFactory
from rest_framework.decorators import api_view, authentication_classes
from rest_framework.response import Response
from rest_framework_simplejwt import serializers, state, tokens, views
from rest_framework_simplejwt.exceptions import InvalidToken, TokenError
from rest_framework_simplejwt.token_blacklist.models import BlacklistedToken, OutstandingToken
from suite import Browser, WithUser, active

from revokd import Refused, Unavailable, simplejwt
from revokd.testing import FakeNode


def post(action, refresh, access=None):
    """Returns what action returns in a public view that gets the refresh token in JSON."""

    @api_view(["POST"])
    @authentication_classes([])
    def view(request):
        return Response(action(request, request.data["refresh"]))

    headers = {"Authorization": f"Bearer {access}"} if access else {}
    request = RequestFactory().post("/", {"refresh": refresh}, "application/json", headers=headers)
    return simplejwt.Middleware(view)(request).data


class Stated(WithUser):
    def test_an_invalid_refresh_token_does_not_save_the_access_token(self):
        other = str(tokens.RefreshToken.for_user(self.user))
        for junk in None, "", "undefined", [7], 7, "ä.ö.ü", "x" * 100_000, other.rpartition(".")[0] + ".AAAA":
            access = tokens.AccessToken.for_user(self.user)
            self.assertIsNone(post(simplejwt.end_session, junk))
            self.assertIsNotNone(post(simplejwt.end_session, junk, access))
            self.assertEqual(active(access, other), [False, True], junk)

    def test_an_invalid_refresh_token_does_not_save_the_session_of_an_expired_access_token(self):
        login = tokens.RefreshToken.for_user(self.user)
        access = login.access_token
        access.set_exp(lifetime=timedelta(hours=-1))
        post(simplejwt.end_session, str(login).rpartition(".")[0] + ".AAAA", access)
        self.assertEqual(active(login), [False])

    def test_the_node_judges_a_refresh_token_that_simplejwt_rejects(self):
        for sid in None, "", 8:
            access, refresh = tokens.AccessToken.for_user(self.user), tokens.RefreshToken()
            access.payload.update(sid=sid, aud="api")
            refresh.payload.update(sid=sid, aud="renewals", sub=f"other {self.user.id}")
            with self.subTest(sid=sid), mock.patch.object(state.token_backend, "audience", "api"):
                post(simplejwt.end_session, jwt.encode(refresh.payload, settings.SECRET_KEY), access)
                self.assertEqual(active(access, jwt.encode(refresh.payload, settings.SECRET_KEY)), [False, False])

    def test_a_rejected_access_token_alone_ends_its_session_unless_it_is_forged(self):
        logins = [tokens.RefreshToken.for_user(self.user) for _ in range(3)]
        expired, revoked, forged = (login.access_token for login in logins)
        expired.set_exp(lifetime=timedelta(hours=-1))
        simplejwt.client().revoke(str(revoked))
        for access in expired, revoked, str(forged).rpartition(".")[0] + ".AAAA":
            post(simplejwt.end_session, None, access)
        self.assertEqual(active(*logins), [False, False, True])

    def test_it_blacklists_the_row_and_may_be_repeated(self):
        refresh = tokens.RefreshToken.for_user(self.user)
        for _ in range(2):
            self.assertIsNotNone(post(simplejwt.end_session, str(refresh), refresh.access_token))
        self.assertEqual(BlacklistedToken.objects.get().token.jti, refresh["jti"])

    def test_it_fails_in_an_outage_and_if_the_node_lacks_a_key_that_it_needs(self):
        refresh = tokens.RefreshToken.for_user(self.user)
        with FakeNode() as node, node.outage():
            self.assertRaises(Unavailable, post, simplejwt.end_session, str(refresh))

        # SimpleJWT's own decode does not accept the token, so it is not stated as verified.
        other = type(state.token_backend)("HS256", "a key that only the application has")
        with mock.patch.object(state.token_backend, "decode", other.decode):
            self.assertRaises(Refused, post, simplejwt.end_session, other.encode(refresh.payload))
        self.assertFalse(BlacklistedToken.objects.exists())

    def test_it_turns_the_inference_off_for_its_request(self):
        own, second, third = (tokens.RefreshToken.for_user(self.user) for _ in range(3))

        def view(request, raw):
            simplejwt.end_session(request, raw)
            second.blacklist()
            BlacklistedToken.objects.create(token=OutstandingToken.objects.get(jti=third["jti"]))

        post(view, str(own))
        self.assertEqual(active(own, second, third), [False, True, True])
        post(lambda *_: second.blacklist(), None)
        self.assertEqual(active(second), [False])


class Spent(WithUser):
    def test_only_a_logout_ends_the_session_of_a_spent_token(self):
        def reads(_, raw):
            tokens.RefreshToken(raw)

        def renews(_, raw):
            tokens.RefreshToken(raw)
            token = simplejwt.RenewedToken(raw)
            token.blacklist()
            token.set_jti()

        def logs_out(_, raw):
            tokens.RefreshToken(raw).blacklist()

        browser = Browser(self.user)
        spent = browser.cookies["refresh"].value
        self.assertEqual(browser.renew(), 200)
        with contextlib.suppress(TokenError):
            logs_out(None, spent)  # as a job that cleans up old rows does
        for view, status in (reads, 200), (renews, 200), (logs_out, 401), (logs_out, 401):
            self.assertRaisesRegex(TokenError, "blacklisted", post, view, spent)
            self.assertEqual(browser.me(), status, view.__name__)


class Tidy(serializers.TokenRefreshSerializer):
    def validate(self, attrs):
        try:
            token = tokens.RefreshToken(attrs["refresh"])
        except TokenError as error:
            raise InvalidToken from error
        if "closed" in token:
            token.blacklist()
        return super().validate(attrs)


class SessionView(views.TokenRefreshView):
    """It renews, or logs out if it is told to."""

    def post(self, request):
        if request.data.get("renew"):
            return super().post(request)
        with contextlib.suppress(TokenError):
            tokens.RefreshToken(request.data["refresh"]).blacklist()
        return Response()


class TidyField(serializers.TokenRefreshSerializer):
    def validate_refresh(self, value):
        token = tokens.RefreshToken(value)
        if "closed" in token:
            token.blacklist()
        return value


class Logout(serializers.TokenRefreshSerializer):
    """It inherits only for the field."""

    def validate(self, attrs):
        token = tokens.RefreshToken(attrs["refresh"])
        token.check_blacklist()
        token.blacklist()
        return {}


class LogoutOrRenewal(serializers.TokenRefreshSerializer):
    def validate(self, attrs):
        token = tokens.RefreshToken(attrs["refresh"])
        if "renew" in self.initial_data:
            return super().validate(attrs)
        token.check_blacklist()
        token.blacklist()
        return {}


class Refusing(LogoutOrRenewal):
    """With a spent token it reaches neither the renewal nor its logout."""

    def validate(self, attrs):
        token = tokens.RefreshToken(attrs["refresh"])
        if BlacklistedToken.objects.filter(token__jti=token["jti"]).exists():
            raise InvalidToken
        token.blacklist()
        return super().validate(attrs)


class NewLogin(serializers.TokenRefreshSerializer):
    def validate(self, attrs):
        token = tokens.RefreshToken(attrs["refresh"])
        if "renew" in self.initial_data:
            return super().validate(attrs)
        token.blacklist()
        return {"refresh": str(tokens.RefreshToken.for_user(get_user_model().objects.get(pk=token["user_id"])))}


class LogoutInSave(Tidy):
    def save(self):
        tokens.RefreshToken(self.validated_data["refresh"]).blacklist()


class LogoutView(views.TokenRefreshView):
    def post(self, request):
        with contextlib.suppress(TokenError):
            tokens.RefreshToken(request.data["refresh"]).blacklist()
        return Response()


class AroundLogout(views.TokenRefreshView):
    serializer_class = Logout

    def post(self, request):
        return super().post(request)


@api_view(["POST"])
def own_renewal(request):
    serializer = Tidy(data=request.data)
    serializer.is_valid(raise_exception=True)
    return Response(serializer.validated_data)


@api_view(["POST"])
def own_logout(request):
    serializer = Tidy(data=request.data)
    serializer.is_valid(raise_exception=True)
    tokens.RefreshToken(serializer.validated_data["refresh"]).blacklist()
    return Response()


def with_serializer(kind):
    return views.TokenRefreshView.as_view(serializer_class=kind)


class SecondTab(WithUser):
    """Code in SimpleJWT's classes for renewals parses a spent token, and has a call of blacklist()."""

    def renewed(self):
        browser = Browser(self.user)
        spent = browser.cookies["refresh"].value
        self.assertEqual(browser.renew(), 200)
        return browser, spent

    def send(self, view, refresh):
        request = RequestFactory().post("/", {"refresh": refresh}, "application/json")
        return simplejwt.Middleware(view)(request).status_code

    def test_a_renewal_ends_no_session(self):
        renewals = with_serializer(Tidy), own_renewal, with_serializer(TidyField)
        for number, view in enumerate(renewals):
            with self.subTest(number):
                browser, spent = self.renewed()
                self.assertEqual([self.send(view, spent), browser.me(), browser.renew()], [200, 200, 200])

    def test_a_logout_ends_the_session(self):
        logouts = with_serializer(Logout), LogoutView.as_view(), with_serializer(LogoutInSave), own_logout
        others = *map(with_serializer, (LogoutOrRenewal, Refusing)), AroundLogout.as_view(), SessionView.as_view()
        for number, view in enumerate(logouts + others):
            with self.subTest(number):
                browser, spent = self.renewed()
                self.send(view, spent)
                self.assertEqual([browser.me(), browser.renew()], [401, 401])

    def test_a_logout_that_may_be_a_renewal_is_503_without_a_majority_and_can_be_repeated(self):
        browser, spent = self.renewed()
        with mock.patch.object(simplejwt.client(), "rotate", side_effect=Unavailable):
            self.assertEqual([self.send(with_serializer(LogoutOrRenewal), spent), browser.me()], [503, 200])
        self.assertEqual([self.send(with_serializer(LogoutOrRenewal), spent), browser.me()], [200, 401])

    def test_a_logout_that_fails_after_the_view_is_503(self):
        _, spent = self.renewed()
        with mock.patch.object(simplejwt.client(), "revoke_session", side_effect=Unavailable):
            self.assertEqual(self.send(with_serializer(Refusing), spent), 503)

    def test_a_reuse_does_not_reach_the_code_of_the_serializer(self):
        browser, spent = self.renewed()
        self.assertEqual([browser.renew(), self.send(with_serializer(NewLogin), spent), browser.me()], [200, 401, 401])
        self.assertEqual(self.send(with_serializer(NewLogin), Browser(self.user).cookies["refresh"].value), 200)

    def test_a_reuse_ends_the_session_once_the_successor_is_spent(self):
        browser, spent = self.renewed()
        self.assertEqual([browser.renew(), self.send(with_serializer(Tidy), spent), browser.me()], [200, 401, 401])

    def test_a_reuse_ends_the_session_after_the_grace_period(self):
        with FakeNode(), time_machine.travel(time.time()) as clock:
            browser, spent = self.renewed()
            clock.shift(60)
            self.assertEqual([self.send(with_serializer(Tidy), spent), browser.me()], [401, 401])
