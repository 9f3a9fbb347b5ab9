"""Gives SimpleJWT's own classes, and so all their subclasses, the behavior of those in revokd.simplejwt."""

import functools
from collections.abc import Callable
from typing import Any

from django.core.exceptions import ImproperlyConfigured
from rest_framework_simplejwt import serializers, tokens

from .. import simplejwt
from ._wrap import wrap

_Method = Callable[..., Any]


@functools.cache  # Tests that change INSTALLED_APPS make the app ready again.
def install() -> None:
    wrap(tokens.Token, "__init__")(_init)
    wrap(tokens.Token, "verify")(_verify)
    wrap(tokens.Token, "get_token_backend")(lambda original, token: simplejwt._Backend(original(token)))
    wrap(tokens.Token, "for_user")(_for_user)
    refresh: Any = tokens.RefreshToken
    refresh.no_copy_claims = simplejwt.RefreshToken.no_copy_claims
    if not hasattr(refresh, "blacklist"):  # It comes with the app token_blacklist.
        refresh.blacklist = lambda _: None
    wrap(refresh, "blacklist")(_blacklist)
    wrap(refresh, "set_jti")(_set_jti)
    wrap(serializers.TokenRefreshSerializer, "validate")(_validating_with(simplejwt.RenewedToken))
    wrap(serializers.TokenBlacklistSerializer, "validate")(_validating_with(simplejwt._Refresh))


def _init(original: _Method, self: Any, token: Any = None, verify: bool = True) -> None:
    original(self, token, verify)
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
        elif isinstance(token, tokens.RefreshToken):
            simplejwt._check_now(token)
        else:
            simplejwt._check(token)


def _for_user(original: _Method, cls: type, user: Any) -> Any:
    token = original(cls, user)
    if isinstance(token, tokens.RefreshToken):  # here, because token_blacklist stores the token when this returns
        simplejwt._begin_session(token)
    return token


def _blacklist(original: _Method, token: Any) -> Any:
    # For a logout without a refresh token, dj-rest-auth blacklists a blank one. Anybody can cause that.
    blank = token.token is None and simplejwt._token_setting("USER_ID_CLAIM") not in token.payload
    if not blank and not isinstance(token, simplejwt._Refresh):
        with simplejwt._api_errors():
            simplejwt._end_session(token)
        token._revokd_ended = "sid" in token.payload
    return original(token)


def _set_jti(original: _Method, token: Any) -> None:
    if getattr(token, "_revokd_ended", False):
        raise ImproperlyConfigured(
            "blacklist() has ended the session, so the next tokens would be revoked too: "
            "to rotate a refresh token in your own code, parse it with revokd.simplejwt.RenewedToken"
        )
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
