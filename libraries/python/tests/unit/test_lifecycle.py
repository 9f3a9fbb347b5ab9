"""The first use, ready and close."""

import asyncio
import threading

import pytest
from rig import PATIENCE, until

from revokd import Revokd, Unavailable


def test_a_client_needs_its_url_only_at_the_first_call(fake, monkeypatch):
    monkeypatch.delenv("REVOKD_URL", raising=False)
    monkeypatch.delenv("REVOKD_URL_FILE", raising=False)
    Revokd().close()
    asyncio.run(Revokd().aio.close())
    with pytest.raises(ValueError, match="max_lag"):
        Revokd(max_lag=-1)
    with Revokd(follow=False, timeout=PATIENCE) as client:
        with pytest.raises(ValueError, match="REVOKD_URL: missing"):
            client.allow("a.b.c")
        monkeypatch.setenv("REVOKD_URL", fake.url)
        assert client.check("r.b.c").kind == "revoked"


def test_ready_names_the_cause(fake):
    with Revokd(fake.url, timeout=PATIENCE) as client:  # This node fails every call without tokens.
        for ready in client.ready, lambda timeout: asyncio.run(client.aio.ready(timeout)):
            with pytest.raises(Unavailable, match="the connection ended"):
                ready(0)
            with pytest.raises(ValueError, match="timeout"):
                ready(float("nan"))
    assert len(fake.requests) == 2


def answer_once_close_waits(fake, driver, monkeypatch):
    """Holds the node's answers back until the driver pauses, which only close does here."""
    fake.open.clear()
    sleep = driver.sleep
    monkeypatch.setattr(driver, "sleep", lambda seconds: (fake.open.set(), sleep(seconds))[1])


def test_close_waits_for_the_logout_of_another_thread(fake, monkeypatch):
    client = Revokd(fake.url, timeout=PATIENCE)
    process = client._follower().process
    answer_once_close_waits(fake, process.threads, monkeypatch)
    threading.Thread(target=client.logout, args=["a.b.c"], daemon=True).start()
    until(lambda: fake.requests)
    client.close()
    assert len(process.writes) == 1


def test_close_waits_for_the_logout_of_another_task(fake, monkeypatch):
    async def main():
        client = Revokd(fake.url, timeout=PATIENCE)
        answer_once_close_waits(fake, client._follower().process.tasks(), monkeypatch)
        logout = asyncio.create_task(client.aio.logout("a.b.c"))
        await asyncio.sleep(0)
        await client.aio.close()
        assert logout.result().outcome == "revoked"

    asyncio.run(main())


async def cancel_at_once(call):
    """Cancels a handler at its first suspension, as a server does whose client has disconnected."""
    handler = asyncio.create_task(call)
    await asyncio.sleep(0)
    handler.cancel()
    with pytest.raises(asyncio.CancelledError):
        await handler


@pytest.mark.parametrize("method", ["Logout", "Revoke", "Block", "Unblock"])
def test_only_an_unblock_ends_with_its_caller(fake, method):
    async def main():
        client = Revokd(fake.url, timeout=PATIENCE)
        await cancel_at_once(client.aio.write(method, {}))
        await client.aio.close()

    asyncio.run(main())
    assert len(fake.writes) == (method != "Unblock")


def test_a_failure_after_the_caller_has_left_is_logged(fake, caplog):
    async def main():
        client = Revokd(fake.url, timeout=PATIENCE)
        await cancel_at_once(client.aio.logout("a.b.c"))
        await client.aio.close()

    fake.write = (400, {"code": "invalid_argument", "message": "bad signature"})
    asyncio.run(main())
    assert "bad signature" in caplog.text


def test_a_logout_that_ends_with_its_loop_is_logged(fake, caplog):
    fake.open.clear()
    asyncio.run(cancel_at_once(Revokd(fake.url, timeout=PATIENCE).aio.logout("a.b.c")))
    assert "a write was cancelled" in caplog.text


def test_an_unblock_waits_for_a_block_whose_caller_has_left(fake, monkeypatch):
    async def main():
        client = Revokd(fake.url, timeout=PATIENCE)
        answer_once_close_waits(fake, client._follower().process.tasks(), monkeypatch)
        await cancel_at_once(client.aio.block(user=7, reason="user_suspended"))
        await asyncio.wait_for(client.aio.unblock(user=7), PATIENCE)
        await client.aio.close()

    asyncio.run(main())
    assert ["reason" in body for _, body in fake.writes] == [True, False]
