"""What leases mean for Python's threads, loops and hosts. libraries/conformance tests the rules of the protocol."""

import asyncio
import contextlib
import json
import subprocess
import sys
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from types import SimpleNamespace

import pytest
from rig import PATIENCE, until

from revokd import Revokd, _follower, _nodes


class Granter(ThreadingHTTPServer):
    """A node whose leases never run out. So a write that a holder does not confirm fails its test."""

    def __init__(self):
        super().__init__(("127.0.0.1", 0), Handler)
        self.address = f"127.0.0.1:{self.server_port}"
        self.url = f"http://{self.address}"
        self.changes = threading.Condition()
        self.run = self.address
        self.revoked = []  # Their number is the position.
        self.holders = {}  # the position that each id has confirmed
        self.released = []
        self.polls = 0
        self.says = {}  # further members of its answers
        self.down = False
        self.gate = lambda: None  # is called before each answer

    def handle_error(self, *_):
        """Clients go away on purpose."""

    def write(self, token):
        self.revoked.append(token.rpartition(".")[0])
        position = len(self.revoked)
        self.changes.notify_all()
        assert self.changes.wait_for(lambda: all(seen >= position for seen in self.holders.values()), PATIENCE)
        return {"outcome": "OUTCOME_REVOKED", "receipt": {"after": "a"}}

    def sync(self, question, lease, release):
        position, own = question["position"], question["run"] == self.run
        grants = lease and own and lease not in self.released and "no_quorum" not in self.says
        first = grants and lease not in self.holders
        if grants:
            self.holders[lease] = position
        if release:
            self.released.append(release)
            self.holders.pop(release, None)
        self.polls += question["wait_ms"] > 0
        self.changes.notify_all()
        if own and not first:
            self.changes.wait_for(lambda: len(self.revoked) > position, min(question["wait_ms"] / 1000, 0.1))
        verdicts = ["revoked" if token["signed"] in self.revoked else "active" for token in question["tokens"]]
        return {
            "run": self.run,
            "position": len(self.revoked),
            "changed": [] if own and len(self.revoked) == position else [0],
            "fresh_ms": 300000,
            "holds": True,
            "answers": [{"verdict": verdict, "keep_ms": 300000, "slots": []} for verdict in verdicts],
            "lease_ms": 2500 if grants else 0,
            **self.says,
        }


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def do_POST(self):
        node, question = self.server, json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        node.gate()
        with node.changes:
            if self.path == "/v1/sync":
                answer = node.sync(question, self.headers["Revokd-Lease"], self.headers["Revokd-Release"])
            else:
                answer = node.write(question["token"])
        body, status = json.dumps(answer).encode(), 503 if node.down else 200
        self.wfile.write(b"HTTP/1.1 %d X\r\nContent-Length: %d\r\n\r\n%b" % (status, len(body), body))


def serve():
    with Granter() as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        yield server
        server.shutdown()


node = pytest.fixture(serve, name="node")
other = pytest.fixture(serve, name="other")


@contextlib.contextmanager
def holder(*nodes, **settings):
    """Yields a client that has the token a.1.s cached under a lease."""
    with Revokd("http://" + ",".join(node.address for node in nodes), timeout=PATIENCE, **settings) as client:
        until(lambda: cached(client))
        yield client


def cached(client, token="a.1.s"):
    hits = client.status().hits
    client.check(token)
    return client.status().hits > hits


async def blocking(client):
    client.logout("a.1.s")


WRITERS = {
    "thread": lambda client: client.logout("a.1.s"),
    "task": lambda client: asyncio.run(client.aio.logout("a.1.s")),
    "blocked loop": lambda client: asyncio.run(blocking(client)),
}


@pytest.mark.parametrize("writer", WRITERS)
def test_every_client_of_the_process_sees_a_write_when_it_returns(node, clock, writer):
    with holder(node) as first, holder(node) as second:
        WRITERS[writer](first)
        assert [client.check("a.1.s").kind for client in (second, first)] == ["revoked"] * 2


def test_a_callback_may_write(node, clock):
    done = threading.Event()
    with holder(node) as client:
        client.on_revoked("a.1.s", lambda: (client.logout("a.2.s"), done.set()))
        client.logout("a.1.s")
        assert done.wait(PATIENCE)


@pytest.mark.parametrize("settings", [{"follow": False}, {"max_lag": 0}, {}])
def test_a_process_that_only_watches_holds_no_lease(node, clock, settings):
    with Revokd(node.url, timeout=PATIENCE, **settings) as client:
        client.on_revoked("a.1.s", print)
        until(lambda: node.polls > 2)
        assert not node.holders


def test_a_watcher_keeps_the_follower_of_an_idle_process_but_not_its_lease(node, clock):
    with holder(node) as client:
        client.on_revoked("a.1.s", print)
        clock[0] += 61
        until(lambda: not node.holders)
        assert client.status().following
        until(lambda: cached(client))


@pytest.mark.parametrize("host", ["lambda", "uwsgi"])
def test_a_host_that_stops_threads_gets_no_lease(node, clock, monkeypatch, caplog, host):
    if host == "lambda":
        monkeypatch.setenv("AWS_LAMBDA_FUNCTION_NAME", "login")
    else:
        monkeypatch.setitem(sys.modules, "uwsgi", SimpleNamespace(has_threads=0))
    with Revokd(node.url, timeout=PATIENCE) as client:
        client.allow("a.1.s")
        until(lambda: node.polls > 2)
        assert (node.holders, cached(client)) == ({}, False)
        assert (client.status().lease, client.status().limit, caplog.messages) == ("none", "frozen", [])


@pytest.mark.parametrize("style", ["threads", "asyncio"])
def test_close_returns_when_the_lease_is_released(node, clock, monkeypatch, style):
    monkeypatch.setattr(_follower, "_RELEASE", PATIENCE)
    with holder(node) as client:
        client.close() if style == "threads" else asyncio.run(client.aio.close())
        assert (node.holders, len(node.released), cached(client)) == ({}, 1, False)


@pytest.mark.parametrize(
    ("between", "verdict"),
    [("nothing", "active"), ("check", "active"), ("revoked", "unknown"), ("write", "unknown"), ("time", "unknown")],
)
def test_nodes_that_fail_one_after_the_other_leave_the_cache_for_the_outage(node, other, clock, between, verdict):
    with holder(node, other) as client:
        client._follower().process.outage.window = 0
        node.down = True
        until(lambda: other.holders)
        if between == "revoked":
            with other.changes:
                other.write("a.1.s")
        if between in ("check", "revoked"):
            client.check("a.1.s")
            client._follower().process.memory.forget("a.1")  # as when the cache is full
        elif between == "write":
            client.logout("a.1.s")
            until(lambda: not client._follower().process.writes)
        elif between == "time":
            clock[0] += 3
            client.allow("a.3.s")
        other.down = True
        clock[0] += 3
        assert client.check("a.1.s").kind == verdict


def test_without_a_quorum_the_cache_serves_until_a_node_has_one(node, other, clock):
    with holder(node, other) as client:
        node.says = other.says = {"no_quorum": True}
        polls = node.polls
        until(lambda: node.polls > polls + 1)  # The last poll that got a lease has ended.
        clock[0] += 3
        until(lambda: cached(client))
        other.revoked.append("a.1")
        other.says = {}
        until(lambda: other.holders)
        assert client.check("a.1.s").kind == "revoked"


def test_a_process_that_wakes_up_does_not_trust_an_old_lack_of_quorum(node, other, clock):
    node.says = other.says = {"no_quorum": True}
    with Revokd(f"{node.url},{other.address}", timeout=PATIENCE, follow=False) as client:
        client.allow("a.1.s")
        other.says, other.revoked = {}, ["a.1"]
        clock[0] += 3
        assert client.check("a.1.s").kind == "revoked"


@pytest.mark.parametrize("failure", ["no_quorum", "down"])
def test_a_failed_check_asks_again_if_another_call_has_reached_a_quorum_meanwhile(node, clock, monkeypatch, failure):
    async def post_and_recover(*args):
        monkeypatch.setattr(driver, "post", post)
        node.says, node.down = {failure: True}, failure == "down"
        response = await post(*args)
        node.says, node.down, node.revoked = {}, False, ["a.1"]
        client._follower().process.evidence.end()
        return response

    monkeypatch.setattr(_nodes, "_TIMEOUT", PATIENCE)  # A stated timeout would leave no time for it.
    with Revokd(node.url, follow=False) as client:
        client.allow("a.1.s")
        driver = client._follower().process.threads
        post = driver.post
        monkeypatch.setattr(driver, "post", post_and_recover)
        assert client.check("a.1.s").kind == "revoked"


@pytest.mark.parametrize("writer", ["thread", "task"])
def test_a_write_leaves_a_frozen_node_with_the_follower(node, other, writer):
    thaw = threading.Event()
    with Revokd(f"{node.url},{other.address}", timeout=300) as client:  # Its share of that outlasts the test.
        until(lambda: cached(client))
        node.gate = thaw.wait
        writing = threading.Thread(target=WRITERS[writer], args=[client], daemon=True)
        writing.start()
        writing.join(PATIENCE)
        revoked = list(other.revoked)
        thaw.set()
        assert revoked == ["a.1"]


def test_each_address_gets_a_fair_attempt_before_the_cache_counts(node, other, monkeypatch):
    thaw = threading.Event()
    monkeypatch.setattr(_nodes, "_TIMEOUT", 4)  # for a busy machine
    with Revokd(f"{node.url},{other.address},127.0.0.1:1", follow=False) as client:
        client.allow("a.1.s")
        node.gate, other.revoked = thaw.wait, ["a.1"]
        other.gate = lambda: time.sleep(1.1)  # more than its share of what the first leaves, which is 0.96 s
        verdict = client.check("a.1.s")
        thaw.set()
        assert verdict.kind == "revoked"


def test_the_first_call_to_a_balancer_looks_for_a_quorum(node):
    def pick():
        node.says, node.revoked = answers.pop(0)

    answers = [({"cluster": True, "no_quorum": True}, []), ({"cluster": True}, ["a.1"])]
    node.gate = pick
    with Revokd(node.url, timeout=PATIENCE, follow=False) as client:
        assert client.check("a.1.s").kind == "revoked"


def test_the_follower_gives_up_a_run_that_only_checks_reach(node, clock, monkeypatch):
    monkeypatch.setattr(_follower, "_MAX_PAUSE", _follower._MIN_PAUSE)
    with holder(node):  # The clock stands still, as if checks kept hearing from that run.
        node.run = "another"
        until(lambda: node.released and node.holders)


def test_a_follower_that_lives_on_in_a_forked_child_ends_and_leaves_the_lease_alone(node, clock, monkeypatch):
    with holder(node) as client:
        monkeypatch.setattr(_follower, "getpid", lambda: 0)  # as with gevent
        until(lambda: not client.status().following)
    assert not node.released


PROGRAM = """
{before}
import asyncio, os, sys, time, revokd
revokd._follower._RELEASE = {patience}
client = revokd.Revokd(sys.argv[1], timeout={patience})

def hold():
    while not client.status().hits:
        client.allow("a.1.s")
        time.sleep(0.01)  # between polls
{after}
"""
GEVENT = "from gevent import monkey; monkey.patch_all()"
UVICORN = """
class Server:
    async def shutdown(self):
        pass
sys.modules["uvicorn"] = sys.modules["__main__"]
hold()
asyncio.run(Server().shutdown())
os._exit(0)
"""
MULTIPROCESSING = """
import multiprocessing
child = multiprocessing.get_context("fork").Process(target=hold)
child.start()
child.join()
"""
FORK = """
hold()
if os.fork() == 0:
    sys.exit()
assert os.wait()[1] == 0
client.logout("a.2.s")
"""
PROGRAMS = {
    "exit": ("", "hold()"),
    "SIGTERM": ("import signal", "signal.signal(15, lambda *_: sys.exit()); hold(); os.kill(os.getpid(), 15)"),
    "uvicorn": ("", UVICORN),
    "multiprocessing": ("", MULTIPROCESSING),
    "fork": ("", FORK),
    "gevent": (GEVENT, "hold(); client.logout('a.1.s')"),
}


@pytest.mark.parametrize("program", PROGRAMS)
def test_a_program_releases_its_lease_once(node, program):
    before, after = PROGRAMS[program]
    text = PROGRAM.format(before=before, after=after, patience=PATIENCE)
    subprocess.run([sys.executable, "-c", text, node.url], check=True, timeout=PATIENCE)
    assert (node.holders, len(node.released)) == ({}, 1)
