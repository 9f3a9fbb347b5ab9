"""What the conformance suite cannot see of an outage: close, cancellation, event loops, and the text for the user."""

import asyncio
import threading
from concurrent.futures import ThreadPoolExecutor
from types import SimpleNamespace

import pytest
from rig import PATIENCE, until

from revokd import Revokd, RevokdError, Unavailable, Unknown, Verdict, _http, _outage, _renewal, _running, _threads

CROWD = 200
CALLS = ["allow", "allow_now", "rotate", "logout"]
DONE = (200, {"outcome": "OUTCOME_REVOKED"})


@pytest.fixture(params=["threads", "asyncio"])
def crowd(request, fake, clock):
    """Calls that wait in an outage. Its function wait adds one with a deadline of its own."""

    async def tasks():
        return process.tasks()

    def wait(seconds):
        work = _outage.Retries(process, driver, driver.clock.now() + seconds).wait()
        return pool.submit(_threads.run, work) if threads else asyncio.run_coroutine_threadsafe(work, loop)

    fake.syncs, fake.status = True, 503
    threads, loop = request.param == "threads", asyncio.new_event_loop()
    runner = threading.Thread(target=loop.run_forever, daemon=True)
    runner.start()
    with ThreadPoolExecutor(CROWD + 1) as pool, Revokd(fake.url, follow=False, timeout=300) as client:
        process = client._follower().process
        driver = process.threads if threads else asyncio.run_coroutine_threadsafe(tasks(), loop).result()
        process.outage.fail(False)
        calls = [wait(300) for _ in range(CROWD)]
        until(lambda: process.outage.waiting == CROWD)
        yield SimpleNamespace(client=client, outage=process.outage, driver=driver, calls=calls, wait=wait)
        fake.open.set()
    until(lambda: all(call.done() for call in calls))
    loop.call_soon_threadsafe(loop.stop)
    runner.join()
    loop.close()


@pytest.mark.parametrize("outage_grace", [None, 60])
def test_the_outage_grace_prolongs_a_verdict(fake, clock, outage_grace):
    fake.fresh_ms = 30000
    with Revokd(fake.url, follow=False, timeout=0.2, outage_grace=outage_grace) as client:
        until(lambda: client.check("a.b.c").kind == "active")
        fake.status = 503
        clock[0] += 80
        assert client.check("a.b.c").kind == ("active" if outage_grace else "unknown")
        clock[0] += 20
        assert client.check("a.b.c").kind == "unknown"


def test_waiting_calls_do_not_each_poll(crowd, fake):
    now, readings = crowd.driver.clock.now, []
    crowd.driver.clock.now = lambda: readings.append(None) or now()
    fake.requests.clear()
    until(lambda: len(fake.requests) >= 20)
    assert len(readings) / len(fake.requests) < CROWD  # A call that wakes reads the clock.
    fake.status = 200
    assert all(call.result(PATIENCE) for call in crowd.calls)
    assert not crowd.driver.waiters


@pytest.mark.parametrize("event", ["recovery", "old", "close"])
def test_a_silent_probe_holds_up_no_other_call(crowd, fake, clock, event):
    held, release = threading.Event(), threading.Event()
    fake.open = SimpleNamespace(wait=lambda: held.set() or release.wait(), set=release.set)
    assert held.wait(PATIENCE)
    assert crowd.wait(0.3).result(PATIENCE) is False
    if event == "recovery":
        crowd.outage.end()
    elif event == "old":
        clock[0] += 301
    else:
        crowd.client.close()
    until(lambda: sum(call.done() for call in crowd.calls) == CROWD - 1)
    assert {call.result() for call in crowd.calls if call.done()} == {event == "recovery"}


def test_close_ends_the_wait_of_a_check(fake, clock):
    fake.status = 503
    with ThreadPoolExecutor() as pool:
        with Revokd(fake.url, follow=False, timeout=300) as client:
            verdict = pool.submit(client.check, "a.b.c")
            until(lambda: client._follower().process.outage.waiting)
        assert verdict.result(PATIENCE).cause == "unanswered"


def test_another_check_probes_when_the_first_ones_are_cancelled(fake, clock):
    async def main(client):
        fake.syncs, fake.status, checks = True, 503, []
        for token in "a.1.s", "a.2.s", "a.3.s", "r.4.s":
            checks.append(asyncio.create_task(client.aio.check(token)))
            await asyncio.to_thread(until, lambda: client._follower().process.outage.waiting == len(checks))
        for check in checks[:-1]:
            check.cancel()
        fake.status = 200
        return await checks[-1]

    with Revokd(fake.url, follow=False, timeout=PATIENCE) as client:
        assert asyncio.run(main(client)).kind == "revoked"


def test_a_check_overtakes_a_burst_of_connections(fake):
    async def main(client):
        driver, refuse, opening = client._follower().process.tasks(), asyncio.Event(), []

        async def create_connection(*args, **kwargs):
            opening.append(args)
            await refuse.wait()
            raise ConnectionRefusedError

        asyncio.get_running_loop().create_connection = create_connection
        calls = [asyncio.create_task(driver.post(0, b"", left)) for left in [300] * 20 + [2]]
        for _ in range(10):
            await asyncio.sleep(0)
        assert len(opening) == 4 + 1
        calls.pop(10).cancel()  # Those behind it must go on.
        refuse.set()
        errors = await asyncio.wait_for(asyncio.gather(*calls, return_exceptions=True), PATIENCE)
        assert [type(error) for error in errors] == [ConnectionRefusedError] * 20

    with Revokd(fake.url, follow=False) as client:
        asyncio.run(main(client))


@pytest.mark.parametrize(("stall", "attempts"), [(149, 4), (151, 1)])
def test_a_rotation_is_not_repeated_after_half_its_grace_period(fake, clock, monkeypatch, stall, attempts):
    fake.syncs, fake.write = True, (503, {})
    monkeypatch.setattr(_renewal, "time", SimpleNamespace(monotonic=lambda: stall if fake.writes else 0))
    with Revokd(fake.url, timeout=PATIENCE) as client, pytest.raises(Unknown):
        client.rotate("a.b.c", grace=300)
    assert len(fake.writes) == attempts


@pytest.mark.parametrize("call", CALLS)
@pytest.mark.parametrize(("status", "passes"), [(401, False), (403, False), (503, True)])
def test_only_a_failure_that_can_pass_says_try_again(fake, caplog, call, status, passes):
    fake.status, fake.write = status, (status, {})
    with Revokd(fake.url, follow=False, timeout=PATIENCE) as client, pytest.raises(RevokdError) as failure:
        client._follower().process.outage.window = 0
        getattr(client, call)("a.b.c")
    assert (failure.value.status, "Try again later" in failure.value.public) == (503, passes)
    assert f"status {status}" in caplog.text


def test_only_a_cause_that_can_pass_says_try_again():
    causes = ["not_ready", "stale", "after", "lifetime", "claim", "malformed", "signature"]
    assert [cause for cause in causes if "Try again" in Verdict("unknown", cause).error().public] == causes[:3]


def on_a_loop(call, *args):
    async def handler():
        return call(*args)

    return asyncio.run(handler())


@pytest.mark.parametrize("call", CALLS)
def test_a_blocking_call_on_an_event_loop_makes_one_attempt_in_a_young_outage(fake, clock, call):
    fake.syncs, fake.status, fake.write = True, 503, (503, {})
    with Revokd(fake.url, follow=False, timeout=PATIENCE) as client, pytest.raises((Unknown, Unavailable)):
        on_a_loop(getattr(client, call), "a.b.c")
    assert len(fake.requests) == 1


@pytest.mark.parametrize("call", CALLS)
def test_a_blocking_call_on_an_event_loop_works_with_a_healthy_node(fake, call):
    following = {"sid": "s", "gen": 1, "auth_time": 1}
    fake.write = (200, {"verdict": "VERDICT_ACTIVE", "outcome": "ROTATION_ROTATED", "next": following})
    with Revokd(fake.url, follow=False, timeout=PATIENCE) as client:
        on_a_loop(getattr(client, call), "a.b.c")


def test_a_blocking_write_on_an_event_loop_is_repeated_at_a_busy_node(fake):
    fake.write = (429, {})
    fake.open = SimpleNamespace(wait=lambda: len(fake.writes) == 2 and setattr(fake, "write", DONE), set=lambda: None)
    with Revokd(fake.url, follow=False, timeout=PATIENCE) as client:
        assert on_a_loop(client.logout, "a.b.c").outcome == "revoked"


def test_on_an_event_loop_only_the_first_answer_to_a_write_has_little_time(monkeypatch):
    timeouts = []

    async def post(self, node, request, timeout, held=0.0):
        timeouts.append(timeout)
        if len(timeouts) == 2:
            raise TimeoutError
        response = _http.Response()
        response.feed(b"HTTP/1.1 504 X\r\nRevokd-Time: 1\r\nContent-Length: 0\r\n\r\n")
        return response

    monkeypatch.setattr(_threads.Threads, "post", post)
    monkeypatch.setattr(_running.RunningClock, "now", lambda _: 0)
    with Revokd("http://127.0.0.1:1") as client, pytest.raises(Unavailable, match="may have been carried out"):
        on_a_loop(client.logout, "a.b.c")
    assert timeouts == [3, 12]
