"""Each public way in which SimpleJWT and dj-rest-auth verify a token."""

from unittest import mock

from dj_rest_auth import jwt_auth
from django.conf import settings
from django.test import RequestFactory
from rest_framework.exceptions import APIException
from rest_framework_simplejwt import authentication, serializers, tokens
from rest_framework_simplejwt.backends import TokenBackend
from rest_framework_simplejwt.exceptions import InvalidToken, TokenBackendError, TokenError
from rest_framework_simplejwt.state import token_backend
from suite import WithUser

from revokd import simplejwt
from revokd.testing import FakeNode

ACCESS, REFRESH, SLIDING = tokens.AccessToken, tokens.RefreshToken, tokens.SlidingToken


def by_header(kind):
    return lambda text: kind().authenticate(RequestFactory().get("/", headers={"Authorization": "Bearer " + text}))


def by_field(kind, field):
    def validate(text):
        data = {field: text}
        kind(data=data, context={"request": mock.Mock(data=data)}).is_valid(raise_exception=True)

    return validate


# The verifier, its kind of token, the one call to revokd, and its error for a revoked token.
VERIFIERS = [
    (ACCESS, ACCESS, "allow", TokenError),
    (REFRESH, REFRESH, "allow_now", TokenError),
    (SLIDING, SLIDING, "allow", TokenError),
    (tokens.UntypedToken, ACCESS, "allow", TokenError),
    (lambda text: ACCESS(text, verify=False).verify(), ACCESS, "allow", TokenError),
    (lambda text: REFRESH(text, verify=False).verify(), REFRESH, "allow_now", TokenError),
    (lambda text: REFRESH(text, verify=False).check_blacklist(), REFRESH, "allow_now", TokenError),
    (token_backend.decode, ACCESS, "allow", TokenBackendError),
    (token_backend.decode, REFRESH, "allow_now", TokenBackendError),
    (TokenBackend("HS256", settings.SECRET_KEY).decode, ACCESS, "allow", TokenBackendError),
    (ACCESS().get_token_backend().decode, ACCESS, "allow", TokenBackendError),
    (authentication.JWTAuthentication().get_validated_token, ACCESS, "allow", InvalidToken),
    (by_header(authentication.JWTAuthentication), ACCESS, "allow", InvalidToken),
    (by_header(authentication.JWTStatelessUserAuthentication), ACCESS, "allow", InvalidToken),
    (by_header(jwt_auth.JWTCookieAuthentication), ACCESS, "allow", InvalidToken),
    (by_field(serializers.TokenVerifySerializer, "token"), ACCESS, "allow", TokenError),
    (by_field(serializers.TokenRefreshSerializer, "refresh"), REFRESH, "rotate", TokenError),
    (by_field(jwt_auth.CookieTokenRefreshSerializer, "refresh"), REFRESH, "rotate", TokenError),
    (by_field(serializers.TokenRefreshSlidingSerializer, "token"), SLIDING, "allow_now", TokenError),
    (by_field(serializers.TokenBlacklistSerializer, "refresh"), REFRESH, "allow", TokenError),
]


class Verifiers(WithUser):
    def test_each_checks_once(self):
        for row, (verify, kind, call, error) in enumerate(VERIFIERS):
            with self.subTest(row=row):
                text, spy = str(kind.for_user(self.user)), mock.Mock(wraps=simplejwt.client())
                with FakeNode() as node, node.outage(), self.assertRaises(APIException) as raised:
                    verify(text)
                self.assertEqual(raised.exception.status_code, 503)
                with mock.patch.object(simplejwt, "client", return_value=spy):
                    verify(text)
                self.assertEqual([name for name, *_ in spy.method_calls if name != "revoke_session"], [call])
                simplejwt.client().revoke(text)
                self.assertRaises(error, verify, text)

    def test_decoding_alone_needs_no_node(self):
        text = str(ACCESS.for_user(self.user))
        with FakeNode() as node, node.outage():
            for decode in ACCESS, token_backend.decode, ACCESS().get_token_backend().decode:
                self.assertEqual(decode(text, verify=False)["token_type"], "access")
