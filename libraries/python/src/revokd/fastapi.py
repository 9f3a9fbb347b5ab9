"""The adapter for FastAPI."""

import inspect
from collections.abc import Callable
from typing import Any

from fastapi import HTTPException
from fastapi.security import HTTPBearer
from starlette.concurrency import run_in_threadpool
from starlette.requests import HTTPConnection
from starlette.responses import Response

from . import _asgi
from ._client import Revokd
from ._results import RevokdError
from ._statement import verified_if_keyless
from ._verified import Verified

__all__ = ["Bearer", "bearer_token", "handle_error"]


async def bearer_token(request: HTTPConnection) -> str:
    """A dependency with the text of the request's bearer token, which is not verified."""
    scheme, _, token = request.headers.get("authorization", "").partition(" ")
    if scheme.lower() != "bearer" or not (token := token.strip()):
        raise HTTPException(401, "Not authenticated", {"WWW-Authenticate": "Bearer"})
    return token


async def handle_error(_: HTTPConnection, error: Exception) -> Response:
    """An exception handler for RevokdError."""
    if not isinstance(error, RevokdError):
        raise error
    return _asgi.response(error)


class Bearer(HTTPBearer):
    """A dependency that verifies the bearer token, asks revokd, and gives what verify has returned.

    Args:
        revokd: the client.
        verify: gets the text, verifies its signature and returns the claims. A plain function runs in FastAPI's
            threads. For a bad token it returns None or False, or raises an HTTPException or one of invalid.
        invalid: the exceptions of verify that mean 401.
        remember: seconds for which a verified token is not verified again. Each request gets a copy by pickle.
        renewal: for refresh tokens that do not rotate. Each check is then Revokd.allow_now.
    """

    def __init__(
        self,
        revokd: Revokd,
        verify: Callable[[str], Any],
        *,
        invalid: type[Exception] | tuple[type[Exception], ...] = (),
        remember: float = 0,
        renewal: bool = False,
    ) -> None:
        super().__init__(bearerFormat="JWT")
        self._revokd = revokd.aio
        self._verify = verify
        self._is_async = inspect.iscoroutinefunction(verify)
        self._invalid = invalid
        self._renewal = renewal
        self._verified = Verified(remember)

    async def __call__(self, request: HTTPConnection) -> Any:
        token = await bearer_token(request)
        claims = self._verified.get(token)
        if claims is None:
            claims = await self._claims(token)
            self._verified.put(token, claims)
        after = _asgi.after(request.scope)
        try:
            if self._renewal:
                await self._revokd.allow_now(verified_if_keyless(token))  # verify may rely on the node's key
            if after or not self._renewal:
                await self._revokd.allow(token, after=after)
        except RevokdError as error:
            raise HTTPException(error.status, error.public, _asgi.headers(error)) from error
        return claims

    async def _claims(self, token: str) -> Any:
        try:
            claims = self._verify(token) if self._is_async else await run_in_threadpool(self._verify, token)
            if inspect.isawaitable(claims):  # also of a lambda: an unawaited verifier must not pass for claims
                claims = await claims
        except self._invalid:
            claims = None
        if inspect.isgenerator(claims) or inspect.isasyncgen(claims):  # as of a dependency with yield. It has not run.
            raise TypeError("verify: want a function that returns the claims, not one that yields them")
        if claims is None or claims is False:
            raise HTTPException(401, "The token is not valid.", {"WWW-Authenticate": 'Bearer error="invalid_token"'})
        return claims
