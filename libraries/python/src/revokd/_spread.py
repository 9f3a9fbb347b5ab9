"""Spreads the processes of an application over the nearest nodes. All start at the first address."""

import random
import threading
import time

from . import _protocol
from ._process import Process, read_answer
from ._threads import run

_FIRST, _LAST = 20.0, 600.0  # seconds between surveys: at most after a change of node, and in the end
_NEAR = 0.005  # A node is near if its round trip is at most twice the shortest one, plus this.


class Spread:
    def __init__(self, process: Process) -> None:
        self._process = process
        count = len(process.settings.url.addresses)
        self._random = random.SystemRandom()  # Forked workers and seeded applications must differ too.
        self._order = self._random.sample(range(count), count)
        self._node: int | None = None
        self._interval = self._due = 0.0

    def start_if_due(self) -> None:
        """Starts a survey in a thread of its own, so that a silent node does not hold up the follower."""
        now, current = time.monotonic(), self._process.nodes.current
        if current != self._node:
            self._node, self._interval = current, _FIRST
            self._due = now + self._random.uniform(_FIRST / 2, _FIRST)
        elif now >= self._due and len(self._order) > 1:
            self._interval = min(2 * self._interval, _LAST)
            self._due = now + self._interval
            threading.Thread(target=self.survey, name="revokd", daemon=True).start()

    def survey(self) -> None:
        before = self._process.nodes.current
        trips = {node: trip for node in self._order if (trip := run(self._round_trip(node))) is not None}
        if trips and self._process.nodes.current == before:
            limit = 2 * min(trips.values()) + _NEAR
            self._process.move(next(node for node, trip in trips.items() if trip <= limit))

    async def _round_trip(self, node: int) -> float | None:
        """Returns the round trip of a healthy node. The first call may have to connect, so there are two."""
        process, trips = self._process, []
        request = process.nodes.request(node, b"/v1/sync", _protocol.question("", 0, 0, [], []))
        for _ in range(2):
            began = time.monotonic()
            try:
                response = await process.threads.post(node, request, process.settings.timeout)
                trips.append(time.monotonic() - began)
                if not read_answer(response, 0, "", 0).healthy:
                    return None
            except OSError:
                return None
        return min(trips)
