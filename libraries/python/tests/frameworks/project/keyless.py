"""These tests run beside a node that has no key. test_keyless.py also has one with a former key."""

import contextlib
from datetime import timedelta
from types import SimpleNamespace
from unittest import mock

import jwt
from django.db import transaction
from logouts import post
from rest_framework.exceptions import APIException
from rest_framework_simplejwt import state, tokens
from rest_framework_simplejwt.backends import TokenBackend
from rest_framework_simplejwt.token_blacklist.models import BlacklistedToken, OutstandingToken
from suite import Browser, WithUser, active, in_request
from verifiers import VERIFIERS

from revokd import Refused, simplejwt

OTHER = TokenBackend("HS256", "a key that is not that of the settings, nor of the node")


def forge(token):
    return OTHER.encode(tokens.UntypedToken(str(token), verify=False).payload)


class GatewayToken(tokens.AccessToken):
    _token_backend = OTHER


class Decoding(TokenBackend):
    def decode(self, token, verify=True):
        return jwt.decode(token, options={"verify_signature": False})


class Logins(WithUser):
    def login(self):
        """Returns tokens without a session, so that each must be logged out itself."""
        refresh = tokens.RefreshToken.for_user(self.user)
        del refresh["sid"]
        OutstandingToken.objects.filter(jti=refresh["jti"]).update(token=str(refresh))
        return str(refresh.access_token), str(refresh)


class WithoutKey(Logins):
    def test_each_verifier_accepts_a_good_token(self):
        for row, (verify, kind, *_) in enumerate(VERIFIERS):
            with self.subTest(row=row):
                verify(str(kind.for_user(self.user)))

    def test_each_logout_ends_its_tokens(self):
        for logout, left in [
            (simplejwt.end_session, [False, False, True, True]),
            (simplejwt.logout, [False, False, True, True]),
            (simplejwt.logout_other_devices, [True, True, False, False]),
            (simplejwt.logout_everywhere, [False] * 4),
        ]:
            here, there = self.login(), self.login()
            logout(SimpleNamespace(auth=tokens.AccessToken(here[0].encode())), here[1])
            self.assertEqual(active(*here, *there), left, logout.__name__)

    def test_expired_tokens_end_their_sessions(self):
        first, second = (tokens.RefreshToken.for_user(self.user) for _ in range(2))
        access, successor = first.access_token, second.access_token
        for token in access, second:
            token.set_exp(lifetime=timedelta(seconds=-5))
        post(simplejwt.end_session, str(second), access)
        self.assertEqual(active(first, successor), [False, False])

    def test_blacklisting_ends_the_successor_of_a_token_without_a_session(self):
        def by_row(text):
            BlacklistedToken.objects.create(token=OutstandingToken.objects.get(token=text))

        for blacklist in by_row, lambda text: tokens.RefreshToken(text).blacklist():
            _, refresh = self.login()
            successor = simplejwt.RenewedToken(refresh).access_token
            blacklist(refresh)
            self.assertEqual(active(refresh, successor), [False, False])

    def test_dj_rest_auth_logs_out_with_either_cookie(self):
        for lost in "access", "refresh":
            browser = Browser(self.user)
            self.assertEqual(browser.renew(), 200)
            thief = browser.stolen()
            del browser.cookies[lost]
            browser.post("/logout/")
            self.assertEqual((thief.me(), thief.renew()), (401, 401))

    def test_a_password_change_keeps_the_tokens_that_it_answers_with(self):
        old, new = self.login(), []

        def view():
            with self.captureOnCommitCallbacks(execute=True), transaction.atomic():
                self.user.set_password("rose")
                self.user.save()
                new.append(tokens.RefreshToken.for_user(self.user))

        in_request(view)
        self.assertEqual(active(*old, *new), [False, False, True])


class Strangers(Logins):
    def test_a_forged_refresh_token_beside_a_good_access_token_is_not_logged_out(self):
        victim = tokens.RefreshToken.for_user(self.user)
        browser = Browser(self.user)
        browser.cookies["refresh"] = forge(victim)
        self.assertEqual(browser.renew(), 401)
        browser.post("/logout/")
        self.assertIsNotNone(post(simplejwt.end_session, forge(victim), self.login()[0]))
        request = SimpleNamespace(auth=tokens.AccessToken(self.login()[0]))
        self.assertRaises(Refused, simplejwt.logout, request, forge(victim))
        self.assertEqual(active(victim), [True])

    def test_a_forged_refresh_token_is_no_exemption(self):
        (access, _), (_, other) = self.login(), self.login()
        request = SimpleNamespace(auth=tokens.AccessToken(access))
        self.assertRaises(Refused, simplejwt.logout_other_devices, request, forge(other))
        self.assertEqual(active(access, other), [True, False])

    def test_a_token_that_is_only_decoded_is_not_stated(self):
        victim = tokens.RefreshToken.for_user(self.user)
        forged = forge(victim)
        lax = mock.patch.object(state, "token_backend", Decoding("HS256", state.token_backend.signing_key))
        for verify, backend in (False, contextlib.nullcontext()), (True, lax):
            with backend:
                self.assertRaises(APIException, lambda v=verify: tokens.RefreshToken(forged, v).blacklist())
                self.assertRaises(APIException, lambda v=verify: simplejwt.RenewedToken(forged, v).verify())
                request = SimpleNamespace(auth=tokens.UntypedToken(forged, verify))
                self.assertRaises(Refused, simplejwt.logout_everywhere, request)
        self.assertEqual(active(victim), [True])

    def test_no_logout_states_the_token_of_a_gateway(self):
        gateway = forge(self.login()[0])
        for logout in simplejwt.end_session, simplejwt.logout, simplejwt.logout_everywhere:
            self.assertRaises(Refused, logout, SimpleNamespace(auth=GatewayToken(gateway)), None)
        classes = "rest_framework_simplejwt.authentication.api_settings.AUTH_TOKEN_CLASSES"
        with mock.patch(classes, [GatewayToken]):
            self.assertEqual(
                self.client.post("/logout/", headers={"Authorization": "Bearer " + gateway}).status_code, 400
            )
        self.assertEqual(active(gateway), [True])
