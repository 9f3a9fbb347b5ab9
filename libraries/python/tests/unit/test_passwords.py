"""The order of the logouts and the save in change_password and reset_password."""

import asyncio
import contextlib
from unittest import mock

import pytest
import time_machine
from rig import PATIENCE, sign

from revokd import Refused, Revokd, verified
from revokd._driver import Driver
from revokd.testing import FakeNode

REASON = {"reason": "REASON_PASSWORD_CHANGED"}
BY_TOKEN = {"token": "a.b.c", "refreshToken": "d.e.f", "scope": "LOGOUT_SCOPE_OTHER_DEVICES", **REASON}
BY_ID = {"who": {"user": "7", "issuer": "shop"}, "scope": "LOGOUT_SCOPE_EVERYWHERE", **REASON}
STORED, REFUSED = (200, b"", {"outcome": "OUTCOME_COVERED"}), (403, b"", {"code": "permission_denied"})


@pytest.fixture
def revokd(fake):
    with Revokd(fake.url, timeout=PATIENCE) as client:
        yield client


@pytest.fixture(params=["threads", "asyncio"])
def call(request, revokd):
    if request.param == "threads":
        return lambda name, *args, **kwargs: getattr(revokd, name)(*args, **kwargs)
    return lambda name, *args, **kwargs: asyncio.run(getattr(revokd.aio, name)(*args, **kwargs))


def sent(fake):
    return [body for _, body in fake.writes]


def waits(fake):
    return ["noWait" not in body for body in sent(fake)]


def test_the_save_is_between_two_logouts_and_only_the_second_waits(fake, call):
    def save():
        fake.writes.append((None, "save"))

    fake.script = [STORED]
    assert call("change_password", "a.b.c", "d.e.f", save=save).outcome == "revoked"
    call("reset_password", 7, issuer="shop", save=save)
    assert sent(fake) == [{**BY_TOKEN, "noWait": True}, "save", BY_TOKEN, {**BY_ID, "noWait": True}, "save", BY_ID]


@pytest.mark.parametrize("error", [None, OSError()])
def test_a_second_passes_between_the_save_and_the_second_logout(fake, call, error):
    async def sleep(_, seconds):
        fake.writes.append((None, seconds))

    def save():
        fake.writes.append((None, "save"))
        if error:
            raise error

    with mock.patch.object(Driver, "sleep", sleep), contextlib.suppress(OSError):
        call("reset_password", 7, issuer="shop", save=save)
    assert sent(fake) == [{**BY_ID, "noWait": True}, "save", 1, BY_ID]


def test_the_second_logout_outlives_a_caller_that_is_cancelled_in_the_margin(fake, revokd):
    async def main():
        saved = asyncio.Event()
        change = asyncio.create_task(revokd.aio.change_password("a.b.c", save=saved.set))
        await saved.wait()
        change.cancel()
        await revokd.aio.close()

    asyncio.run(main())
    assert waits(fake) == [False, True]


def test_the_double_has_no_margin():
    with FakeNode() as node, mock.patch("time.sleep") as sleep, time_machine.travel(1_800_000_000.5, tick=False):
        node.client.reset_password("ann", save=dict)
    assert sleep.call_count == 1  # It finds that the clock stands still, and so does not wait for the next second.


def test_nothing_is_saved_if_the_first_logout_fails(fake, call):
    fake.script = [REFUSED]
    with pytest.raises(Refused):
        call("change_password", "a.b.c", save=pytest.fail)
    assert waits(fake) == [False]


def test_a_failure_of_the_second_logout_is_raised(fake, call):
    fake.script = [STORED, REFUSED]
    with pytest.raises(Refused):
        call("change_password", "a.b.c", save=dict)


@pytest.mark.parametrize("second", [STORED, REFUSED])
def test_the_error_of_the_save_is_raised_after_the_second_logout(fake, call, second):
    error, fake.script = OSError("the commit has timed out"), [STORED, second]

    def save():
        raise error

    with pytest.raises(OSError, match="commit") as raised:
        call("reset_password", 7, save=save)
    assert (raised.value, waits(fake)) == (error, [False, True])


def test_a_save_that_is_no_function_fails_before_the_first_logout(fake, call):
    with pytest.raises(TypeError, match="save"):
        call("change_password", "a.b.c", save=None)
    assert sent(fake) == []


def test_only_asyncio_takes_an_asynchronous_save(fake, revokd):
    async def save():
        fake.writes.append((None, "save"))

    for way, logouts in (save, 0), (lambda: save(), 2):
        with pytest.raises(TypeError, match="aio"):
            revokd.reset_password(7, save=way)
        assert len(fake.writes) == logouts
        fake.writes.clear()
        asyncio.run(revokd.aio.reset_password(7, issuer="shop", save=way))
        assert sent(fake) == [{**BY_ID, "noWait": True}, "save", BY_ID]
        fake.writes.clear()


@pytest.mark.parametrize("again", [False, True], ids=["once", "at each await, as by anyio"])
def test_the_second_logout_outlives_a_caller_that_is_cancelled_in_the_save(fake, revokd, again):
    async def save():
        try:
            asyncio.current_task().cancel()
            await asyncio.Event().wait()
        finally:
            if again:
                asyncio.current_task().cancel()

    async def main():
        with pytest.raises(asyncio.CancelledError):
            await asyncio.create_task(revokd.aio.change_password("a.b.c", save=save))
        await revokd.aio.close()

    asyncio.run(main())
    assert waits(fake) == [False, True]


def test_the_double_ends_a_login_during_the_save_and_accepts_the_next():
    with FakeNode(no_issuer=True) as node:
        own, others = sign(sid="own"), [sign()]
        node.client.change_password(verified(own), save=lambda: others.append(sign()))
        kinds = [node.client.check(token).kind for token in (own, *others, sign())]
    assert kinds == ["active", "revoked", "revoked", "active"]
