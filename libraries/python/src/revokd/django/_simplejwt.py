"""Makes SimpleJWT's own classes, and so all their subclasses, ask revokd."""

import functools
import math
import time
from collections.abc import Callable
from typing import Any

from rest_framework.request import Request
from rest_framework_simplejwt import serializers, tokens
from rest_framework_simplejwt.backends import TokenBackend
from rest_framework_simplejwt.exceptions import TokenBackendError, TokenError

from .. import simplejwt
from . import _logins, _outages, _passwords, _request, _rotations, _spent, _stated
from ._wrap import wrap

_Method = Callable[..., Any]


@functools.cache  # Each call makes new wrappers, which wrap would not recognize.
def install() -> None:
    wrap(tokens.Token, "__init__", _init)
    wrap(tokens.Token, "verify", simplejwt._checking)
    wrap(tokens.Token, "set_jti", _set_jti)
    wrap(tokens.Token, "get_token_backend", lambda original, token: simplejwt._Backend(original(token)))
    wrap(tokens.Token, "for_user", _for_user)
    wrap(tokens.Token, "__str__", _logins.sign)
    setattr(tokens.Token, "payload", property(_logins.payload, _set_payload))  # noqa: B010
    wrap(TokenBackend, "decode", _decode)
    wrap(simplejwt._Backend, "decode", _decode)  # It skips the former for a token that it remembers.
    wrap(Request, "__init__", _note_request)

    refresh: Any = tokens.RefreshToken
    # Older versions copy iat. A refresh token that was kept would then give only revoked access tokens.
    refresh.no_copy_claims = (*refresh.no_copy_claims, "iat")
    if _rotations.ENABLED:
        wrap(tokens.BlacklistMixin, "verify", simplejwt._checking)
        wrap(tokens.BlacklistMixin, "check_blacklist", _check_blacklist)
    else:
        refresh.blacklist = lambda _: None
    wrap(refresh, "blacklist", _blacklist)

    wrap(serializers.TokenRefreshSerializer, "validate", functools.partial(_validate, simplejwt.RenewedToken))
    wrap(serializers.TokenBlacklistSerializer, "validate", functools.partial(_validate, simplejwt._LogoutToken))
    wrap(serializers.TokenRefreshSlidingSerializer, "validate", functools.partial(_validate, _RenewedSliding))


class _RenewedSliding(tokens.SlidingToken):
    _renewal = True


def _init(original: _Method, self: Any, token: Any = None, verify: bool = True) -> None:
    if token is None or not verify:
        original(self, token, verify)
    else:  # A subclass may have replaced verify.
        self.token = token
        simplejwt._checking(original, self, token, verify)


def _set_payload(token: Any, claims: Any) -> None:
    vars(token)["payload"] = claims


def _note_request(original: _Method, self: Any, *args: Any, **kwargs: Any) -> None:
    original(self, *args, **kwargs)
    _request.current().http = self  # Only this one keeps a JSON body.
    _outages.install()


def _check_blacklist(original: _Method, token: Any) -> None:
    verifying = _request.deferred.get() is (token.token or token)
    try:
        original(token)
    except TokenError:
        if verifying and not isinstance(token, simplejwt.RenewedToken | simplejwt._LogoutToken):
            _spent.rejected(token)
        if not hasattr(token, "_revokd_repeated"):
            raise
    if verifying:
        return

    # This method ignores expiry. Only an ordinary check tells whether an expired token is revoked.
    with simplejwt._api_errors():
        if token.get("exp", math.inf) > time.time():
            simplejwt._check_token(token, renewal=simplejwt._renews(token))
        else:
            simplejwt.client()._allow_expired(simplejwt._text(token))


def _decode(original: _Method, backend: Any, token: Any, verify: bool = True) -> Any:
    if not verify or _request.deferred.get() is token:
        return original(backend, token, verify)
    claims = _request.deferring(token, original, backend, token, verify)
    if isinstance(backend, TokenBackend):
        _stated.note(token, backend)
    renewal = claims.get(simplejwt._token_setting("TOKEN_TYPE_CLAIM")) == tokens.RefreshToken.token_type
    with simplejwt._api_errors(TokenBackendError):
        simplejwt._check(simplejwt._marked_by(backend, token) if renewal else token, renewal=renewal)
    return claims


def _for_user(original: _Method, cls: type, user: Any) -> Any:
    _passwords.before_token(user)
    token = original(cls, user)
    _logins.note(token, user)  # before token_blacklist stores the token
    _request.current().logins.append(token)
    return token


def _blacklist(original: _Method, token: Any) -> Any:
    if token.token is not None or not simplejwt._is_blank(token):
        with simplejwt._api_errors():
            simplejwt._end_session(token)
    return original(token)


def _set_jti(original: _Method, token: Any) -> None:
    """SimpleJWT calls it for each new token too."""
    if hasattr(token, "_revokd_ended") or token.get("sid") in _request.current().ended:
        raise simplejwt._rotation_error()
    _request.current().spent.add(simplejwt._jti(token))
    original(token)
    _request.current().issued.append(token)


def _validate(ours: type, original: _Method, serializer: Any, attrs: Any) -> Any:
    """The token class changes only during the call: a subclass that parses the new token must not spend it."""
    theirs = serializer.token_class
    serializer.token_class = _combined(theirs, ours)
    try:
        return original(serializer, attrs)
    finally:
        serializer.token_class = theirs


@functools.cache
def _combined(theirs: type, ours: type) -> type:
    if issubclass(theirs, ours):
        return theirs
    return ours if issubclass(ours, theirs) else type(theirs.__name__, (theirs, ours), {})
