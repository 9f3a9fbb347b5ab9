"""A process whose nodes, clocks and threads a test drives itself, so that it needs no socket and no time."""

import json
import re
from dataclasses import dataclass, field
from types import SimpleNamespace

import pytest

from revokd import Revokd, _clock, _evidence, _follower, _running, _threads
from revokd._http import Response

TOKEN = "a.1.s"
NO_QUORUM = {"no_quorum": True, "lease_ms": 0}
BEHIND = {**NO_QUORUM, "behind": True}
NOT_READY = {"fresh_ms": 0, "lease_ms": 0}


@dataclass
class Node:
    run: str
    says: dict = field(default_factory=dict)  # further members of its answers
    verdict: str = "active"
    takes: float = 0.0  # seconds
    error: OSError | None = None
    meanwhile: object = None  # is called once, while a call is under way

    def answer(self, question, lease):
        verdict = {"verdict": self.verdict, "keep_ms": 300000, "slots": [1]}
        if self.says.get("behind") and self.verdict == "active":
            verdict = {"verdict": "unknown", "cause": "unanswered"}
        usual = {"run": self.run, "position": 1, "changed": [], "fresh_ms": 30000, "holds": True}
        return {**usual, "lease_ms": 2500 if lease else 0, "answers": [verdict] * len(question["tokens"]), **self.says}


class Wire:
    """An inquiry is only noted, and the follower takes a step with each poll."""

    def __init__(self, monkeypatch):
        self.running = self.stood_still = 0.0
        self.calls, self.released, self.inquiries = [], [], []
        self.dropped, self.hung_up = [], []  # addresses whose connections are closed: all, or the latest
        self.waiting = lambda: None  # is called while a check pauses

        async def post(_, *args):
            return self._post(*args)

        async def wait(_, signal, seconds):
            self.sleep(seconds)
            self.waiting()

        time = SimpleNamespace(monotonic=lambda: self.running, sleep=self.sleep)
        monkeypatch.setattr(_clock, "now", lambda: self.running + self.stood_still)
        monkeypatch.setattr(_running.RunningClock, "now", lambda _: self.running)
        monkeypatch.setattr(_threads.Threads, "post", post)
        monkeypatch.setattr(_threads.Threads, "wait", wait)
        monkeypatch.setattr(_threads.Threads, "drop", lambda _, node: self.dropped.append(node))
        monkeypatch.setattr(_threads.Threads, "hang_up", lambda _, node: self.hung_up.append(node))
        monkeypatch.setattr(_follower, "time", time)
        monkeypatch.setattr(_follower.Follower, "start", lambda _: None)
        monkeypatch.setattr(_evidence, "_start", lambda target, *_: self.inquiries.append(target) or target)

    def open(self, count=1, **settings):
        """Makes a client that has TOKEN cached and no lease, and returns its nodes."""
        self.nodes = [Node(f"run{number}") for number in range(count)]
        url = "http://" + ",".join(f"127.0.0.1:{number + 1}" for number in range(count))
        self.client = Revokd(url, **{"filter": False, **settings})
        self.follower = self.client._follower()
        self.process, self.evidence = self.follower.process, self.follower.process.evidence
        self.process.outage.window = 0
        assert self.check() == "active"
        return self.nodes

    def sleep(self, seconds):
        self.running += max(seconds, 0)

    def check(self, token=TOKEN, **options):
        self.calls.clear()
        return self.client.check(token, **options).kind

    def asks(self):
        """Reports whether a check needs a call."""
        self.check()
        return bool(self.calls)

    def poll(self):
        """Reports whether the next poll would follow at once."""
        self.calls.clear()
        return self.follower._round()

    def asked(self):
        return [call.node for call in self.calls]

    def _post(self, number, request, timeout, held=0.0):
        head, _, body = request.partition(b"\r\n\r\n")
        headers, node = dict(re.findall(r"Revokd-(\w+): (\S+)", head.decode())), self.nodes[number % len(self.nodes)]
        if "Release" in headers:
            self.released.append((number, headers["Release"]))
        else:
            lease, name = headers.get("Lease"), headers.get("Name")
            self.calls.append(SimpleNamespace(node=number, lease=lease, name=name, timeout=timeout, held=held))
        assert len(self.calls) < 1000, "the library spins"
        answer, error, takes = node.answer(json.loads(body), headers.get("Lease")), node.error, node.takes
        meanwhile, node.meanwhile = node.meanwhile, None
        self.sleep(min(takes, timeout))
        if meanwhile:
            meanwhile()
        if error or takes > timeout:
            raise error or TimeoutError
        response = Response()
        body = json.dumps(answer).encode()
        response.feed(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%b" % (len(body), body))
        return response


@pytest.fixture(name="wire")
def wired(monkeypatch):
    return Wire(monkeypatch)
