"""The real client's I/O, without a socket, a thread or a timer."""

import json
import time
from collections.abc import Callable
from dataclasses import replace
from datetime import datetime
from typing import Any

from .._http import Response
from .._nodes import Nodes, Settings
from .._process import Process
from .._threads import Threads
from .._url import URL, Address
from ._node import Body

Call = Callable[[str, Body, str], tuple[int, Body]]

_URL = URL(False, (Address("revokd.testing", 0),), "", b"")
_PROBE = max(0.001, 2 * time.get_clock_info("time").resolution)  # seconds in which a running clock moves


class Transport(Threads):
    """It never suspends, so it serves tasks too. No timer of a loop would fire under freezegun."""

    def __init__(self, nodes: Nodes, call: Call, down: bool) -> None:
        super().__init__(nodes)
        self._call, self._down = call, down

    async def post(self, node: int, request: bytes, timeout: float, held: float = 0.0) -> Response:
        if self._down:
            raise ConnectionError("the test simulates an outage")
        head, _, body = request.partition(b"\r\n\r\n")
        method = head.split(b" ", 2)[1].rpartition(b"/")[2].decode()
        if_keyless = head.partition(b"\r\nRevokd-Verified-If-Keyless: ")[2].partition(b"\r\n")[0]
        status, answer = self._call(method, json.loads(body), if_keyless.decode())
        if method == "Logout" and "usableAfter" in answer and not json.loads(body).get("noWait"):
            _wait_until(datetime.fromisoformat(answer["usableAfter"].replace("Z", "+00:00")).timestamp())
        response = Response()
        response.status, response.body = status, json.dumps(answer).encode()
        return response

    async def sleep(self, seconds: float) -> None:
        if self._down:  # An outage lasts, so the pauses between retries count without taking any time.
            self.clock.reach(self.clock.now() + seconds)
        else:
            _wait_until(time.time() + seconds)


class FakeProcess(Process):
    login_margin = 0.0

    def __init__(self, settings: Settings, call: Call, down: bool) -> None:
        files = {"ca_file": None, "cert_file": None, "key_file": None}
        super().__init__(replace(settings, url=_URL, max_lag=0, **files))  # type: ignore[arg-type]
        self.threads = Transport(self.nodes, call, down)
        self.outage.window = 0
        self.evidence.close()  # Its inquiry would need threads and sockets.

    def tasks(self) -> Any:
        return self.threads


def _wait_until(end: float) -> None:
    """Waits for the test's clock, unless that stands still."""
    before = time.time()
    if before < end:
        time.sleep(_PROBE)
        if (now := time.time()) > before:
            time.sleep(max(end - now, 0) + _PROBE)
