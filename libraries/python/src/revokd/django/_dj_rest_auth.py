"""The logout and the cookies of dj-rest-auth. Its login and refresh go through SimpleJWT's classes."""

import contextlib
from collections.abc import Callable, Iterator, Mapping
from typing import Any

from dj_rest_auth.app_settings import api_settings
from dj_rest_auth.jwt_auth import JWTCookieAuthentication
from dj_rest_auth.views import LogoutView
from django.utils.translation import gettext
from rest_framework_simplejwt import tokens
from rest_framework_simplejwt.exceptions import InvalidToken, TokenError

from .. import simplejwt
from .._results import Revoked
from . import _request, _stated
from ._wrap import wrap


def install() -> None:
    wrap(LogoutView, "logout", _logout)
    wrap(JWTCookieAuthentication, "authenticate", _authenticate)


def _logout(original: Callable[..., Any], view: Any, request: Any) -> Any:
    if not api_settings.USE_JWT:
        return original(view, request)
    try:
        response = original(view, request)  # first, because it answers 401 for a refresh token that is revoked
    finally:
        revoked = _request.current().stated or _revoke(request)
    if revoked and response.status_code == 200:  # Its message may say that the token is still valid.
        response.data = {"detail": gettext("Successfully logged out.")}
    return response


def _revoke(request: Any) -> bool:
    """Ends the sessions of all tokens in the request. Reports whether there was one."""
    in_body = request.data.get("refresh") if isinstance(request.data, Mapping) else None
    in_cookie = request.COOKIES.get(api_settings.JWT_AUTH_REFRESH_COOKIE)
    refresh_tokens = {text for text in (in_body, in_cookie) if text and isinstance(text, str)}
    revoked = False
    try:
        with simplejwt._api_errors():
            for text in _access_tokens(request):
                access = _stated.marked(text)
                simplejwt.client().logout(access, access if refresh_tokens else None)  # Those end below.
                revoked = True
    finally:
        for text in refresh_tokens:
            with contextlib.suppress(TokenError):  # It is invalid, expired or revoked already.
                simplejwt._LogoutToken(text).blacklist()  # type: ignore[arg-type]  # It takes a string.
                revoked = True
    return revoked


def _access_tokens(request: Any) -> Iterator[Any]:
    """Nothing may have read the access token, as when a Django session authenticates first."""
    if isinstance(request.auth, tokens.Token):
        yield simplejwt._text(request.auth)
        return
    in_header = request.headers.get("Authorization", "").rpartition(" ")[2]
    for text in filter(None, (in_header, request.COOKIES.get(api_settings.JWT_AUTH_COOKIE))):
        with contextlib.suppress(TokenError):  # It is invalid, expired or revoked already.
            yield tokens.UntypedToken(text).token


def _authenticate(original: Callable[..., Any], authentication: Any, request: Any) -> Any:
    """A revoked cookie counts as none. The browser keeps sending it, so a 401 would also block the login."""
    try:
        return original(authentication, request)
    except InvalidToken as error:
        reasons = [entry.get("message") for entry in getattr(error, "detail", {}).get("messages", ())]
        if authentication.get_header(request) is None and Revoked.public in reasons:
            return None
        raise
