"""Finds and verifies the tokens of a logout, which may be expired, spent or revoked."""

import contextlib
import copy
from datetime import timedelta
from typing import Any

from django.utils.module_loading import import_string
from rest_framework.exceptions import AuthenticationFailed
from rest_framework.request import Request
from rest_framework.settings import api_settings
from rest_framework_simplejwt import tokens
from rest_framework_simplejwt.backends import TokenBackend
from rest_framework_simplejwt.exceptions import TokenBackendError, TokenError

from .._statement import verified
from . import _request


def access_token(request: Any) -> tokens.Token | None:
    """A view without authentication classes has not read the token, so those of the settings do."""
    if isinstance(token := getattr(request, "auth", None), tokens.Token):
        return token

    request = request if isinstance(request, Request) else Request(request)
    with _request.scope(request) as state:
        for authentication in api_settings.DEFAULT_AUTHENTICATION_CLASSES:
            with contextlib.suppress(AuthenticationFailed, TokenError):
                _, token = authentication().authenticate(request) or (None, None)
                if isinstance(token, tokens.Token):
                    return token
    return next(filter(_is_own, state.parsed), None)  # A rejected token still names its session.


def _is_own(token: Any) -> bool:
    """Reports whether the project has signed a token. A node may also have the key of a gateway."""
    backend = copy.copy(token.token_backend)
    backend.leeway = timedelta.max
    try:
        _request.deferring(token.token, backend.decode, token.token)
    except TokenBackendError:
        return False
    return True


def marked(text: Any, backend: Any = None) -> Any:
    """Returns a token as verified if SimpleJWT's own decode accepts it with the keys of a backend, expired or not.

    That the token was parsed proves nothing, because of verify=False and subclasses. The default is the project's
    backend: a class with a backend of its own may be for the token of a gateway, which all users share.
    """
    with contextlib.suppress(Exception):  # A backend may raise anything. The node then judges the token.
        lenient = copy.copy(backend or import_string("rest_framework_simplejwt.state.token_backend"))  # as in Token
        lenient.leeway = timedelta.max
        _request.deferring(text, TokenBackend.decode, lenient, text)
        return verified(text)
    return text


def parse(text: str | bytes) -> Any:
    """Verifies a token, and asks neither the blacklist nor revokd. Returns None for an invalid one."""
    try:
        return _request.deferring(text, tokens.UntypedToken, text)
    except TokenError:
        return None
