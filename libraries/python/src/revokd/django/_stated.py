"""Finds and verifies the tokens of a logout, which may be expired, spent or revoked."""

import contextlib
import copy
from datetime import timedelta
from typing import Any

import jwt
from django.utils.module_loading import import_string
from rest_framework.exceptions import AuthenticationFailed
from rest_framework.request import Request
from rest_framework.settings import api_settings
from rest_framework_simplejwt import tokens
from rest_framework_simplejwt.backends import TokenBackend
from rest_framework_simplejwt.exceptions import TokenBackendError, TokenError

from .._statement import verified_if_keyless
from .._writes import token_text
from . import _request


def access_token(request: Any) -> tokens.Token | None:
    """A view without authentication classes has not read the token, so those of the settings do."""
    if isinstance(token := getattr(request, "auth", None), tokens.Token):
        return token

    request = request if isinstance(request, Request) else Request(request)
    decoded = _request.current().decoded
    with _request.scope(request) as state:
        state.decoded = decoded
        for authentication in api_settings.DEFAULT_AUTHENTICATION_CLASSES:
            with contextlib.suppress(AuthenticationFailed, TokenError):
                _, token = authentication().authenticate(request) or (None, None)
                if isinstance(token, tokens.Token):
                    return token
    # A rejected token still names its session.
    return next((token for token in state.parsed if _is_own(token.token, token.token_backend)), None)


def _is_own(text: Any, backend: Any) -> bool:
    """Reports whether the project has signed a token. A node may also have the key of a gateway."""
    lenient = copy.copy(backend)
    lenient.leeway = timedelta.max
    try:
        _request.deferring(text, lenient.decode, text)
    except TokenBackendError:
        return False
    note(text, backend)
    return True


def note(text: Any, backend: Any) -> None:
    """Records that the decode of a backend has accepted a token. One that was overridden may verify nothing."""
    if _finds_keys(backend) and getattr(backend.decode, "__func__", None) is TokenBackend.decode:
        _request.current().decoded.append((token_text(text), backend))


def _finds_keys(backend: Any) -> bool:
    """Such a backend may wait for a key."""
    finder = getattr(getattr(backend, "get_verifying_key", None), "__func__", None)
    return bool(getattr(backend, "jwks_client", None)) or finder is not TokenBackend.get_verifying_key


def accepts(text: Any, backend: Any) -> bool:
    """Reports whether SimpleJWT's own decode accepts a token with the keys of a backend, expired or not.

    That the token was parsed proves nothing, because of verify=False and subclasses. This never waits for a key.
    """
    with contextlib.suppress(Exception):  # The text may be anything. The node then judges it.
        if _finds_keys(backend):
            return (token_text(text), backend) in _request.current().decoded
        lenient = copy.copy(backend)
        lenient.leeway = timedelta.max
        _request.deferring(text, TokenBackend.decode, lenient, text)
        return True
    return False


def _project_backend() -> Any:
    return import_string("rest_framework_simplejwt.state.token_backend")  # as in Token


def marked(text: Any) -> Any:
    """Marks a token for a logout. A class with another backend may be for a gateway's token, which all users share."""
    return marked_by(_project_backend(), text)


def marked_by(backend: Any, text: Any) -> Any:
    return verified_if_keyless(text) if accepts(text, backend) else text


def in_one_session(access: str | bytes, refresh: str | bytes) -> bool:
    """Reports whether two tokens name one session. It takes texts, because a rejected Token may have no claims."""
    with contextlib.suppress(jwt.InvalidTokenError):
        first, second = (jwt.decode(text, options={"verify_signature": False}) for text in (access, refresh))
        return first.get("sid") not in (None, "") and all(first.get(n) == second.get(n) for n in ("iss", "sid"))
    return False


def parse(text: str | bytes) -> Any:
    """Verifies a token, and asks neither the blacklist nor revokd. Returns None for an invalid one."""
    try:
        return _request.deferring(text, tokens.UntypedToken, text)
    except TokenError as error:
        # The signature of an expired token was right, so its key is at hand. Its issuer is still to be checked.
        expired = isinstance(error.__context__ and error.__context__.__context__, jwt.ExpiredSignatureError)
        if expired and _finds_keys(backend := _project_backend()):
            _is_own(text, backend)
        return None
