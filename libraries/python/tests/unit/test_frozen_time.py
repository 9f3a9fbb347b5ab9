"""The real client in an application's tests, which stop the clock."""

import asyncio
import subprocess
import sys
from datetime import datetime, timezone

import freezegun
import pytest
import time_machine

from revokd import Revokd, Unavailable, _clock, _writes

PATIENCE = 120  # seconds
FUTURE = datetime(2040, 1, 1, tzinfo=timezone.utc)


def scenario(library, answering, silent):
    _writes.SILENT = 0.2
    freeze = freezegun.freeze_time(FUTURE) if library == "freezegun" else time_machine.travel(FUTURE, tick=False)
    with freeze:
        for style in "threads", "asyncio":
            good, bad = Revokd(answering, timeout=PATIENCE, follow=False), Revokd(silent, timeout=0.02)
            good, bad, done = (
                (good, bad, lambda result: result) if style == "threads" else (good.aio, bad.aio, asyncio.run)
            )
            done(good.allow("a.b.c"))
            assert done(good.logout("a.b.c")).outcome == "revoked"
            assert done(bad.check("a.b.c")).kind == "unknown"
            with pytest.raises(Unavailable):
                done(bad.revoke("a.b.c"))
            with pytest.raises(Unavailable):
                done(bad.ready(0.1))
            done(good.close())
            done(bad.close())
        during = _clock.now()
    assert _clock.now() >= during  # Otherwise cached verdicts would count for years.


@pytest.mark.parametrize("library", ["freezegun", "time-machine"])
def test_no_call_hangs(library, fake, second):
    second.open.clear()
    # A process of its own turns a hang into a failure.
    subprocess.run([sys.executable, __file__, library, fake.url, second.url], check=True, timeout=PATIENCE)


if __name__ == "__main__":
    scenario(*sys.argv[1:])
