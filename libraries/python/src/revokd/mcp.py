"""The adapter for servers of the Model Context Protocol."""

import functools
import inspect
import traceback
from collections.abc import Callable
from contextvars import ContextVar
from typing import Any

import anyio
from mcp.server.auth.handlers.revoke import RevocationHandler
from mcp.server.auth.middleware.bearer_auth import AuthenticatedUser
from mcp.server.auth.provider import (
    AccessToken,
    OAuthAuthorizationServerProvider,
    ProviderTokenVerifier,
    RefreshToken,
    TokenVerifier,
)
from mcp.shared.auth import OAuthClientInformationFull
from starlette.applications import Starlette
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from . import _asgi
from ._client import Revokd, Token
from ._results import Denied, RevokdError, log
from ._statement import verified_if_keyless
from ._verified import Verified

__all__ = ["Provider", "Verifier"]


class Verifier:
    """A TokenVerifier that asks revokd about the tokens that another one accepts.

    Args:
        revokd: the client.
        verifier: verifies the signature.
        remember: seconds for which a verified token is not verified again.
    """

    def __init__(self, revokd: Revokd, verifier: TokenVerifier, *, remember: float = 0) -> None:
        self._revokd = revokd
        self._verifier = verifier
        self._verified = Verified(remember)

    async def verify_token(self, token: str) -> AccessToken | None:
        """Returns None for a revoked token. Unknown is raised, because a 401 would make the client drop its login."""
        access: AccessToken | None = self._verified.get(token)
        if access is None:
            access = await self._verifier.verify_token(token)
            if not access:  # as in the SDK
                return None
            self._verified.put(token, access)
        exchange = _exchange.get(None)
        try:
            await self._revokd.aio.allow(token, after=exchange.after if exchange else None)
        except Denied:
            await self._end_if_revoking(token)
            return None
        if exchange:
            exchange.token = token
        self._accept(token)
        return access

    async def _end_if_revoking(self, token: str) -> None:
        """At /revoke the SDK answers 200 for a token that is not loaded, although its session may go on."""
        frames = traceback.walk_stack(inspect.currentframe())
        if any(frame.f_code is RevocationHandler.handle.__code__ for frame, _ in frames):
            await self._log_out(verified_if_keyless(token))

    async def _log_out(self, token: Token) -> None:
        # A client revokes each of its tokens by itself, so the node must not ask for the refresh token.
        await self._revokd.aio.logout(token, token)

    def _accept(self, token: str) -> None:
        _accepted.set(((self, token), *_accepted.get(())[:7]))  # A worker's context never ends.

    def protect(self, app: Starlette) -> Starlette:
        """Makes the server's app answer 503 for Unknown, heed Revokd-After, and end the streams of revoked tokens."""
        for middleware in app.user_middleware:
            used = getattr(middleware.kwargs.get("backend"), "token_verifier", None)
            if _class_of(used) is _class_of(self._verifier):
                raise RuntimeError(
                    "no token is checked, because the MCP server has the inner verifier or provider: give it the one "
                    "whose protect you call, or one of another class that passes your users' tokens to that"
                )
        app.add_middleware(_Middleware, revokd=self._revokd)
        return app


class Provider(Verifier):
    """Wraps the auth_server_provider of a server that issues its own JWTs. The SDK takes no verifier beside one."""

    def __init__(
        self, revokd: Revokd, provider: OAuthAuthorizationServerProvider[Any, Any, Any], *, remember: float = 0
    ) -> None:
        super().__init__(revokd, ProviderTokenVerifier(provider), remember=remember)
        self._provider = provider
        revokd._advice = f"{Revokd._advice}. Before revoke_token, call load_access_token or load_refresh_token"

    def __getattr__(self, name: str) -> Any:
        return getattr(super().__getattribute__("_provider"), name)

    async def load_access_token(self, token: str) -> AccessToken | None:
        return await self.verify_token(token)

    async def load_refresh_token(self, client: OAuthClientInformationFull, refresh_token: str) -> RefreshToken | None:
        loaded: RefreshToken | None = await self._provider.load_refresh_token(client, refresh_token)
        if not loaded:
            return None
        try:
            await self._revokd.aio.allow_now(verified_if_keyless(refresh_token))  # It may rely on the node's key.
        except Denied:
            await self._end_if_revoking(refresh_token)
            return None
        self._accept(refresh_token)
        return loaded

    async def revoke_token(self, token: AccessToken | RefreshToken) -> None:
        # The application may call this with a token that the provider has not loaded.
        text = verified_if_keyless(token.token) if (self, token.token) in _accepted.get(()) else token.token
        await self._log_out(text)  # first, because a retry needs a token that the provider still loads
        await self._provider.revoke_token(token)


class _Exchange:
    """A request and its answer. When the token is revoked, a stream ends as if the client had gone."""

    def __init__(self, revokd: Revokd, scope: Scope, receive: Receive, send: Send) -> None:
        self.after = _asgi.after(scope)
        self.token: str | None = None
        self.started = self.ended = self.revoked = False
        self.unwatch: Callable[[], None] = lambda: None
        self._revokd = revokd
        self._receive = receive
        self._send = send
        self._waits: set[anyio.CancelScope] = set()

    async def receive(self) -> Message:
        if not self.revoked:
            with anyio.CancelScope() as wait:
                self._waits.add(wait)
                try:
                    return await self._receive()
                finally:
                    self._waits.discard(wait)
        return {"type": "http.disconnect"}

    async def send(self, message: Message) -> None:
        if self.revoked:
            return
        if message["type"] == "http.response.start":
            self.started = True
            kind = dict(message.get("headers", ())).get(b"content-type", b"")
            if self.token and kind.startswith(b"text/event-stream"):
                self.unwatch = self._revokd.aio.on_revoked(self.token, self._revoke)
        elif not message.get("more_body"):
            self.ended = True
        await self._send(message)

    def _revoke(self) -> None:
        self.revoked = True
        for wait in self._waits:
            wait.cancel()


_exchange: ContextVar[_Exchange] = ContextVar("revokd_exchange")
_accepted: ContextVar[tuple[tuple[Verifier, str], ...]] = ContextVar("revokd_accepted")  # this request's latest tokens


class _Middleware:
    def __init__(self, app: ASGIApp, revokd: Revokd) -> None:
        self._app = app
        self._revokd = revokd

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if scope["type"] != "http":
            await self._app(scope, receive, send)
            return
        exchange = _Exchange(self._revokd, scope, receive, send)
        earlier = _exchange.set(exchange)
        try:
            await self._app(scope, exchange.receive, exchange.send)
        except RevokdError as error:
            if exchange.started:
                raise
            await _asgi.response(error)(scope, receive, send)
        finally:
            exchange.unwatch()
            _exchange.reset(earlier)

        if exchange.token is None and isinstance(scope.get("user"), AuthenticatedUser):
            _warn()
        if exchange.revoked and not exchange.ended:
            await send({"type": "http.response.body"})


def _class_of(verifier: object) -> type:
    return type(verifier.provider if isinstance(verifier, ProviderTokenVerifier) else verifier)


@functools.cache
def _warn() -> None:
    """It is no error, because the server's verifier may take API keys or a partner's tokens itself."""
    log.warning("the MCP server has accepted a token without revokd's verifier, so no logout ends that token")
