"""These tests run beside a node that has no key. other_key.py has those for a node with another key."""

import contextlib
from datetime import timedelta
from types import SimpleNamespace
from unittest import mock

import jwt
from django.db import transaction
from django.utils.safestring import SafeString
from logouts import post
from rest_framework.exceptions import APIException
from rest_framework_simplejwt import serializers, state, tokens
from rest_framework_simplejwt.backends import TokenBackend
from rest_framework_simplejwt.token_blacklist.models import BlacklistedToken, OutstandingToken
from suite import Browser, WithUser, active, in_request
from verifiers import VERIFIERS

from revokd import Refused, simplejwt, verified

OTHER = TokenBackend("HS256", "a key that is not that of the settings, nor of the node")


def forge(token):
    return OTHER.encode(tokens.UntypedToken(str(token), verify=False).payload)


class GatewayToken(tokens.AccessToken):
    _token_backend = OTHER


class OwnRefresh(tokens.RefreshToken):
    _token_backend = TokenBackend("HS256", "a key that only the refresh tokens of this class have")


class OwnRenewal(serializers.TokenRefreshSerializer):
    token_class = OwnRefresh


class KeySet(TokenBackend):
    """Has the project's key, as if it came from JWK_URL."""

    def __init__(self):
        super().__init__("HS256", state.token_backend.signing_key)
        self.jwks_client = mock.Mock()

    def get_verifying_key(self, token):
        self.jwks_client(str(token))
        return self.signing_key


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

    def test_a_refresh_token_with_its_own_key_is_logged_out_or_the_logout_fails(self):
        alone, paired = (OwnRefresh.for_user(self.user) for _ in range(2))
        self.assertRaises(Refused, post, simplejwt.end_session, str(alone))
        post(simplejwt.end_session, str(paired), paired.access_token)
        self.assertEqual(active(alone, paired), [True, False])

        with mock.patch.object(tokens.api_settings, "TOKEN_REFRESH_SERIALIZER", "keyless.OwnRenewal"):
            post(simplejwt.end_session, str(alone))
        self.assertEqual(active(alone), [False])

    def test_end_session_needs_no_refresh_token_beside_an_access_token_of_its_session(self):
        for text in str, SafeString, str.encode:
            login = tokens.RefreshToken.for_user(self.user)
            refresh = text(OTHER.encode(login.payload))
            post(lambda request, _, refresh=refresh: simplejwt.end_session(request, refresh), None, login.access_token)
            self.assertEqual(active(login), [False])

    def test_an_expired_access_token_ends_its_session_beside_a_refresh_token_that_nobody_can_verify(self):
        paired, other, alone = (OwnRefresh.for_user(self.user) for _ in range(3))
        first, second = paired.access_token, other.access_token
        for access in first, second:
            access.set_exp(lifetime=timedelta(seconds=-5))
        post(simplejwt.end_session, str(paired), first)
        self.assertRaises(Refused, post, simplejwt.end_session, str(alone), second)
        self.assertEqual(active(paired, other, alone), [False, False, True])

    def test_an_empty_sid_excuses_no_refusal(self):
        for sid in None, "":
            refresh = OwnRefresh.for_user(self.user)
            refresh["sid"] = sid
            self.assertRaises(Refused, post, simplejwt.end_session, str(refresh), refresh.access_token)

    def test_the_row_of_a_token_with_its_own_key_ends_its_successor(self):
        refresh = OwnRefresh()
        refresh["user_id"] = str(self.user.pk)
        row = OutstandingToken.objects.create(jti=refresh["jti"], token=str(refresh), expires_at=refresh.current_time)
        successor = tokens.AccessToken.for_user(self.user)
        successor.payload.update(simplejwt.client().rotate(verified(row.token)))
        BlacklistedToken.objects.create(token=row)
        self.assertEqual(active(refresh, successor), [False, False])

    def test_no_statement_fetches_a_key(self):
        def logout(access, refresh):
            return simplejwt.logout(SimpleNamespace(auth=tokens.AccessToken(access)), refresh)

        first, second, third = (self.login() for _ in range(3))
        with mock.patch.object(state, "token_backend", backend := KeySet()):
            self.assertRaises(Refused, in_request, lambda: logout(*first))
            backend.jwks_client.assert_called_once_with(first[0])
            post(simplejwt.end_session, second[1], second[0])
            in_request(lambda: simplejwt.RenewedToken(third[1]))
            self.assertEqual(backend.jwks_client.call_count, 4)
        self.assertEqual(active(*first, *second), [False, True, False, False])

    def test_the_error_names_the_line_for_what_the_adapter_cannot_verify(self):
        access = GatewayToken(str(GatewayToken.for_user(self.user)))
        refresh = str(OwnRefresh.for_user(self.user))
        request = SimpleNamespace(auth=access)
        with self.assertRaises(Refused) as raised:
            simplejwt.logout(request, refresh)

        for line in "simplejwt.client().logout(verified(request.auth.token))", "verified(refresh)":
            self.assertIn(line, str(raised.exception))
        simplejwt.client().logout(verified(request.auth.token))
        OwnRefresh(refresh)
        post(lambda request, refresh: simplejwt.end_session(request, verified(refresh)), refresh)
        self.assertEqual(active(access.token, refresh), [False, False])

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
        access, _ = self.login()
        self.assertRaises(Refused, post, simplejwt.end_session, forge(victim), access)
        self.assertEqual(active(access), [False])
        request = SimpleNamespace(auth=tokens.AccessToken(self.login()[0]))
        self.assertRaises(Refused, simplejwt.logout, request, forge(victim))
        self.assertEqual(active(victim), [True])

    def test_a_forged_refresh_token_that_has_expired_is_not_logged_out_by_a_key_set(self):
        victim = tokens.RefreshToken.for_user(self.user)
        forged = OTHER.encode({**victim.payload, "exp": victim["iat"] - 5})
        foreign = state.token_backend.encode({**victim.payload, "exp": victim["iat"] - 5, "iss": "another issuer"})
        with mock.patch.object(state, "token_backend", backend := KeySet()):
            self.assertRaises(Refused, post, simplejwt.end_session, forged)
            backend.jwks_client.assert_called_once_with(forged)
            backend.issuer = "the project"
            self.assertRaises(Refused, post, simplejwt.end_session, foreign)
        self.assertEqual(active(victim), [True])

    def test_the_class_of_the_refresh_tokens_marks_no_forged_token(self):
        victim = tokens.RefreshToken.for_user(self.user)
        for backend in OwnRefresh._token_backend, Decoding("HS256", state.token_backend.signing_key):
            with (
                mock.patch.object(tokens.api_settings, "TOKEN_REFRESH_SERIALIZER", "keyless.OwnRenewal"),
                mock.patch.object(OwnRefresh, "get_token_backend", return_value=backend),
            ):
                self.assertRaises(Refused, post, simplejwt.end_session, forge(victim))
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
