"""Puts the in-memory node behind every client."""

from __future__ import annotations

import contextlib
import threading
import time
from collections.abc import Callable, Iterator
from typing import Any
from unittest import mock

from .._client import Revokd
from .._driver import Driver
from .._follower import Follower
from .._protocol import Key
from .._results import log
from .._rows import _Cache
from .._verified import Verified
from ._node import Body, Node
from ._transport import FakeProcess

_find_row = _Cache._find


class FakeNode:
    """A node in memory. Inside its with block, every client of the process uses it, whatever its URL is.

    The clients and adapters are the real ones. The node reads time.time for each call, and verifies no signature.

    Args:
        user_claim: the node's --user-claim.
        session_claim: its --session-claim.
        token_lifetime: its --token-lifetime, in seconds.
        no_issuer: its --no-issuer. A logout or a renewal then fails unless its token is marked as verified.
    """

    def __init__(
        self,
        *,
        user_claim: str = "",
        session_claim: str = "",
        token_lifetime: float | None = None,
        no_issuer: bool = False,
    ) -> None:
        self._settings = (user_claim, session_claim, token_lifetime, no_issuer)
        self._node = Node(*self._settings)
        self._lock = threading.RLock()
        self._outages = 0
        self._followers: dict[Revokd, Follower] = {}
        self._watchers: dict[object, tuple[Revokd, Key, Callable[[], object]]] = {}
        self._caches: set[_Cache[Any, Any]] = set()
        self._patches = contextlib.ExitStack()
        self.client: Revokd = _OwnClient(self)
        """A client of this node, for example to log a user out."""

    def __enter__(self) -> FakeNode:
        # The classes change, and not the clients, so that production code has no switch that could select this node.
        for owner, name, replacement in (
            (Revokd, "_follower", lambda client: self._follower(client)),
            (Revokd, "_started", lambda client: self._follower(client)),
            (Revokd, "_recall", lambda *_: None),
            (Verified, "get", lambda *_: None),
            (_Cache, "_find", lambda cache, key: self._find_row(cache, key)),
        ):
            self._patches.enter_context(mock.patch.object(owner, name, replacement))
        return self

    def __exit__(self, *_: object) -> None:
        self._patches.close()
        self.reset()

    def reset(self) -> None:
        """Forgets all revocations, watchers and cached rows of API keys."""
        with self._lock:
            self._node = Node(*self._settings)
            self._followers.clear()
            self._watchers.clear()
            while self._caches:
                self._caches.pop()._held.clear()

    @contextlib.contextmanager
    def outage(self) -> Iterator[None]:
        """Inside the with block no node answers: checks raise Unknown and writes raise Unavailable, at once."""
        self._count_outage(1)
        try:
            yield
        finally:
            self._count_outage(-1)
        self._tell_watchers()

    def _count_outage(self, change: int) -> None:
        with self._lock:
            self._outages += change
            self._followers.clear()  # and with them a client's pause after a failure

    def _follower(self, client: Revokd) -> Follower:
        with self._lock:
            if client not in self._followers:
                self._followers[client] = _Follower(self, client)
            return self._followers[client]

    def _find_row(self, cache: _Cache[Any, Any], key: str) -> Any:
        with self._lock:
            if cache not in self._caches:  # It may have rows of an earlier test's database.
                cache._held.clear()
                self._caches.add(cache)
        return _find_row(cache, key)

    def _call(self, method: str, request: Body, if_keyless: str) -> tuple[int, Body]:
        with self._lock:
            answer = self._node.call(method, request, _now(), if_keyless)
        self._tell_watchers()
        return answer

    def _tell_watchers(self) -> None:
        """Runs the callbacks before the call returns, so that a test need not wait for them."""
        for handle, (_, key, callback) in list(self._watchers.items()):
            if self._outages or not self._has_ended(key):
                continue
            if self._watchers.pop(handle, None) is not None:  # Another callback may have stopped it.
                try:
                    callback()
                except Exception:
                    log.exception("a callback of on_revoked has failed")

    def _has_ended(self, key: Key) -> bool:
        with self._lock:
            _, answer = self._node.call("sync", {"tokens": [{"signed": key}]}, _now())
        return answer["answers"][0]["verdict"] in ("revoked", "expired")


class _Follower(Follower):
    def __init__(self, node: FakeNode, client: Revokd) -> None:
        super().__init__(FakeProcess(client._settings, node._call, node._outages > 0))
        self._fake, self._client = node, client

    def start(self) -> None:
        """The node calls the watchers, so no thread is needed."""

    def watch(self, key: Key, callback: Callable[[], object]) -> Callable[[], None]:
        handle, watchers = object(), self._fake._watchers

        def stop() -> None:
            watchers.pop(handle, None)

        self._fake._has_ended(key)  # A token that is not imitated fails here, and not in a later write.
        watchers[handle] = (self._client, key, callback)
        self._fake._tell_watchers()
        return stop

    async def close(self, driver: Driver) -> None:
        for handle, (client, _, _) in list(self._fake._watchers.items()):
            if client is self._client:
                self._fake._watchers.pop(handle, None)


class _OwnClient(Revokd):
    """It stays with its node after the with block, so that a test cannot write to a real one by mistake."""

    def __init__(self, node: FakeNode) -> None:
        super().__init__("http://revokd.testing", max_lag=0)
        self._fake = node

    def _follower(self) -> Follower:
        return self._fake._follower(self)


def _now() -> int:
    return int(time.time() * 1000)
