"""What leases mean for Python's threads, loops and hosts. libraries/conformance tests the rules of the protocol."""

import asyncio
import contextlib
import subprocess
import sys
import threading
import time
from types import SimpleNamespace

import pytest
from granter import serve
from rig import PATIENCE, until

from revokd import Revokd, _follower, _nodes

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
UWSGI = """
uwsgi = sys.modules["uwsgi"] = type(sys)("uwsgi")
calls = []
uwsgi.atexit = lambda: calls.append(1)  # the application's own hook
hold()
uwsgi.atexit()
os._exit(len(calls) != 1)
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
    "uwsgi": ("", UWSGI),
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
