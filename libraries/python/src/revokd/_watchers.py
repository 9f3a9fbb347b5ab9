"""Calls the watchers back, in a thread of its own. Writes wait for the follower, and a callback may write."""

import threading
import time
from collections.abc import Callable

from ._memory import MAX_KEY, length
from ._process import Process
from ._protocol import MAX_TOKENS, Key
from ._results import log
from ._threads import run


class Watchers(dict[object, tuple[Key, Callable[[], object]]]):
    def __init__(self, process: Process) -> None:
        self._process = process
        self._news: threading.Event | None = None  # what the thread waits for, while it runs

    def add(self, key: Key, callback: Callable[[], object]) -> Callable[[], None]:
        handle = object()

        def stop() -> None:
            self.pop(handle, None)

        self[handle] = (key, callback)
        return stop

    def idle(self) -> bool:
        return self._news is None

    def wake(self) -> None:
        """Has the watched tokens looked at. Without any, it ends the thread. Only the follower calls it."""
        news = self._news
        if self and news is None:
            news = threading.Event()
            threading.Thread(target=self._run, args=(news,), name="revokd", daemon=True).start()
        self._news = news if self else None
        if news:
            news.set()

    def _run(self, news: threading.Event) -> None:
        while news.wait():
            news.clear()
            if news is not self._news:
                return
            try:
                self._ask()
            except Exception:
                log.exception("watching tokens has failed, and goes on")

    def _ask(self) -> None:
        process = self._process
        began = time.thread_time()  # A wait for a core is no work, and must cause no pause.
        watchers = self.copy()
        verdicts = {key: process.recall_watched(key) for key, _ in watchers.values()}
        busy = time.thread_time() - began
        void = [key for key, verdict in verdicts.items() if verdict is None]
        small = [key for key in void if length(key) <= MAX_KEY]
        batches = [small[start : start + MAX_TOKENS] for start in range(0, len(small), MAX_TOKENS)]
        for keys in batches + [[key] for key in void if length(key) > MAX_KEY]:
            deadline = process.threads.clock.now() + process.settings.timeout
            answer = run(process.sync(process.threads, keys, deadline))
            if answer is None:
                break
            verdicts.update(zip(keys, answer.verdicts, strict=True))
        for handle, (key, callback) in watchers.items():
            verdict = verdicts[key]
            if verdict is None or verdict.kind not in ("revoked", "expired"):
                continue
            if self.pop(handle, None) is not None:  # The watcher may have stopped meanwhile.
                try:
                    callback()
                except Exception:
                    log.exception("a callback of on_revoked has failed")
        if busy > 0.001:
            time.sleep(min(4 * busy, 0.5))  # Many watchers and many changes must leave time for requests.
