"""Gives SimpleJWT's own classes, and so all their subclasses, the behavior of those in revokd.simplejwt."""

import functools
from collections.abc import Callable
from contextvars import ContextVar
from typing import Any

from django.core.exceptions import ImproperlyConfigured
from rest_framework_simplejwt import serializers, tokens
from rest_framework_simplejwt.backends import TokenBackend
from rest_framework_simplejwt.exceptions import TokenBackendError

from .. import simplejwt
from . import _request
from ._wrap import wrap

_Method = Callable[..., Any]

# The verifiers call each other. This is the token that an outer one will check, in the way that suits its class.
_deferred: ContextVar[object] = ContextVar("revokd_deferred", default=None)


@functools.cache  # Tests that change INSTALLED_APPS make the app ready again.
def install() -> None:
    wrap(tokens.Token, "__init__")(_init)
    wrap(tokens.Token, "verify")(_verify)
    wrap(tokens.Token, "get_token_backend")(lambda original, token: simplejwt._Backend(original(token)))
    wrap(tokens.Token, "for_user")(_for_user)
    wrap(TokenBackend, "decode")(_decode)
    wrap(simplejwt._Backend, "decode")(_decode)  # It skips the former for a token that it remembers.
    if hasattr(tokens.BlacklistMixin, "check_blacklist"):  # It comes with the app token_blacklist.
        wrap(tokens.BlacklistMixin, "verify")(lambda original, token: _deferring(token, original, token))
        wrap(tokens.BlacklistMixin, "check_blacklist")(_check_blacklist)
    refresh: Any = tokens.RefreshToken
    refresh.no_copy_claims = simplejwt.RefreshToken.no_copy_claims
    if not hasattr(refresh, "blacklist"):  # It comes with the app token_blacklist.
        refresh.blacklist = lambda _: None
    wrap(refresh, "blacklist")(_blacklist)
    wrap(refresh, "set_jti")(_set_jti)
    wrap(serializers.TokenRefreshSerializer, "validate")(_validating_with(simplejwt.RenewedToken))
    wrap(serializers.TokenBlacklistSerializer, "validate")(_validating_with(simplejwt._Refresh))
    wrap(serializers.TokenRefreshSlidingSerializer, "validate")(_validating_with(_RenewedSliding))


class _RenewedSliding(simplejwt._Checked, tokens.SlidingToken):  # type: ignore[misc]  # as for simplejwt._Refresh
    def _ask_revokd(self) -> None:
        simplejwt._check(simplejwt._text(self), renewal=True)


def _deferring(token: object, method: _Method, *args: Any) -> Any:
    earlier = _deferred.set(token)
    try:
        return method(*args)
    finally:
        _deferred.reset(earlier)


def _decode(original: _Method, backend: Any, token: Any, verify: bool = True) -> Any:
    if not verify or _deferred.get() is token:
        return original(backend, token, verify)
    claims = _deferring(token, original, backend, token, verify)
    kind = claims.get(simplejwt._token_setting("TOKEN_TYPE_CLAIM"))
    with simplejwt._api_errors(TokenBackendError):
        simplejwt._check(token, renewal=kind == tokens.RefreshToken.token_type)
    return claims


def _check_blacklist(original: _Method, token: Any) -> None:
    original(token)
    if _deferred.get() is not token:
        with simplejwt._api_errors():
            _check(token)


def _init(original: _Method, self: Any, token: Any = None, verify: bool = True) -> None:
    _deferring(token, original, self, token, verify)
    if token is not None and verify and not hasattr(self, "_revokd_asked"):  # A subclass has replaced verify.
        _ask(self)


def _verify(original: _Method, token: Any) -> None:
    original(token)
    token._revokd_asked = True
    if not isinstance(token, simplejwt._Checked):  # These ask by themselves, and a token must be spent only once.
        _ask(token)


def _ask(token: tokens.Token) -> None:
    with simplejwt._api_errors():
        if isinstance(token, simplejwt._Checked):
            token._ask_revokd()
        else:
            _check(token)


def _check(token: tokens.Token) -> None:
    simplejwt._check(simplejwt._text(token), renewal=isinstance(token, tokens.RefreshToken))


def _for_user(original: _Method, cls: type, user: Any) -> Any:
    token = original(cls, user)
    if isinstance(token, tokens.RefreshToken | tokens.SlidingToken):  # before token_blacklist stores the token
        simplejwt._begin_session(token)
    _request.current().new_tokens.append(token)
    return token


def _blacklist(original: _Method, token: Any) -> Any:
    blank = token.token is None and simplejwt._is_blank(token)
    if not blank and not isinstance(token, simplejwt._Refresh):
        with simplejwt._api_errors():
            simplejwt._end_session(token)
        token._revokd_ended = "sid" in token.payload
    return original(token)


def _set_jti(original: _Method, token: Any) -> None:
    if getattr(token, "_revokd_ended", False) or token.get("sid") in _request.current().ended:
        raise ImproperlyConfigured(
            "blacklisting has ended the session, so the next tokens would be revoked too: "
            "to rotate a refresh token in your own code, parse it with revokd.simplejwt.RenewedToken"
        )
    simplejwt._note_spent(token)
    original(token)


def _validating_with(ours: type) -> _Method:
    """The token class changes only during the call: a subclass that parses the new token must not spend it."""

    def validate(original: _Method, serializer: Any, attrs: Any) -> Any:
        theirs = serializer.token_class
        serializer.token_class = _combined(theirs, ours)
        try:
            return original(serializer, attrs)
        finally:
            serializer.token_class = theirs

    return validate


@functools.cache
def _combined(theirs: type, ours: type) -> type:
    if issubclass(theirs, ours):
        return theirs
    return ours if issubclass(ours, theirs) else type(theirs.__name__, (theirs, ours), {})
