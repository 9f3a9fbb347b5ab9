"""What the conformance scripts cannot show: a blocked loop, spreading, and the waits of ready and close."""

import asyncio
import threading
import time
from unittest import mock

import pytest

from revokd import Revokd, Unavailable, _checks, _spread
from revokd._http import Response
from revokd._running import RunningClock
from revokd._threads import _Connection, run


def test_the_running_clock_leaves_out_stalls(monkeypatch):
    real = [100.0]
    monkeypatch.setattr(time, "monotonic", lambda: real[0])
    clock = RunningClock()
    for gap, want in [(0.1, 0.1), (0.2, 0.3), (60, 0.32), (-1000, 0.34), (0, 0.34)]:
        real[0] += gap
        assert clock.now() == pytest.approx(want)
    clock.reach(1)
    with pytest.raises(TimeoutError):
        clock.left(1)


@pytest.mark.parametrize(("held", "slices"), [(0, [0.1] * 13 + [0.05]), (1, [1, 0.1, 0.1, 0.1, 0.05])])
def test_only_the_time_for_which_a_poll_is_held_has_no_slices(monkeypatch, held, slices):
    monkeypatch.setattr(time, "monotonic", lambda: 0.0)
    silent = mock.Mock(send=len, recv=mock.Mock(side_effect=TimeoutError))
    with pytest.raises(TimeoutError):
        run(_Connection(silent, RunningClock()).exchange(b"poll", Response(), 1.35, held))
    assert [call.args[0] for call in silent.settimeout.call_args_list[1:]] == pytest.approx(slices)


@pytest.mark.parametrize("turns", range(5))
def test_a_blocked_loop_is_no_timeout(fake, turns):
    """The loop blocks in each of its first turns: while the check connects, sends and waits."""

    async def main():
        with Revokd(fake.url, timeout=1, follow=False) as client:
            check = asyncio.ensure_future(client.aio.check("r.a.s"))
            for _ in range(turns + 1):
                await asyncio.sleep(0)
            time.sleep(1.1)  # noqa: ASYNC251 - the stall under test
            return await check

    assert asyncio.run(main()).kind == "revoked"


def test_processes_spread_over_the_near_healthy_nodes(monkeypatch):
    trips = [0.001, 0.002, None, 0.050, 0.006]

    async def round_trip(_, node):
        return trips[node]

    monkeypatch.setattr(_spread.Spread, "_round_trip", round_trip)
    chosen = set()
    for _ in range(200):
        follower = Revokd("http://" + ",".join(f"127.0.0.1:{port}" for port in range(1, 6)))._follower()
        follower._spread.survey()
        first = follower.process.nodes.current
        follower._spread.survey()
        assert follower.process.nodes.current == first
        chosen.add(first)
    assert chosen == {0, 1, 4}


def test_ready_names_the_cause(fake):
    process = Revokd(fake.url, timeout=30)._follower().process  # The fake cuts off calls without tokens.
    with pytest.raises(Unavailable, match=fake.url.removeprefix("http://")):
        run(_checks.ready(process, process.threads, 0.3))


def test_drain_waits_for_a_running_write(fake):
    client = Revokd(fake.url, timeout=30, follow=False)
    process = client._follower().process
    fake.open.clear()
    writer = threading.Thread(target=client.revoke, args=("a.b.c",))
    writer.start()
    while not fake.requests:
        time.sleep(0.001)  # between polls
    threading.Timer(0.05, fake.open.set).start()
    run(process.drain(process.threads))
    assert len(process.writes) == 1  # noted only when the node has answered
    writer.join()
