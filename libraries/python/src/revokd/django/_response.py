"""The tokens in a response."""

import gzip
from typing import Any

from django.core.exceptions import ImproperlyConfigured
from rest_framework_simplejwt.settings import api_settings

from .._logins import HIDDEN, note_moved


def text(response: Any) -> str:
    return f"{_body(response)!r} {response.headers} {response.cookies}"


def move(response: Any, answered: dict[str, Any], tokens: list[Any], sid: Any) -> None:
    """Replaces these tokens by copies with another sid. answered has the response's tokens, with their claims."""
    jti = api_settings.JTI_CLAIM
    found = [(one, old) for one in tokens for old, claims in answered.items() if claims.get(jti) == one.get(jti)]
    if not found:
        raise ImproperlyConfigured(HIDDEN)
    note_moved()
    for token, old in found:
        claims = answered.pop(old)
        token["sid"] = claims["sid"] = sid
        answered[new := token.get_token_backend().encode(claims)] = claims
        _replace(response, old, new)


def _replace(response: Any, old: str, new: str) -> None:
    for cookie in response.cookies.values():
        cookie.set(cookie.key, cookie.value.replace(old, new), cookie.coded_value.replace(old, new))
    for name, value in [*response.items()]:
        response[name] = value.replace(old, new)
    if old.encode() in (body := _body(response)):
        response.content = body.replace(old.encode(), new.encode())
        response["Content-Length"] = len(response.content)
        del response["Content-Encoding"]


def _body(response: Any) -> bytes:
    body: bytes = getattr(response, "content", b"")  # A stream has none.
    return gzip.decompress(body) if body and response.get("Content-Encoding") == "gzip" else body
