"""The driver for threads under gevent's patches, which need a process of their own."""

import subprocess
import sys

SCENARIO = """
from time import sleep as stall
from gevent import joinall, monkey, sleep, spawn, spawn_later
monkey.patch_all()
from revokd import Revokd
from revokd._threads import run

driver = Revokd("http://127.0.0.1:1", follow=False)._follower().process.threads
signal = driver.signal()
spawn_later(0.05, signal.set)
waiters = [spawn(run, driver.wait(signal, 300)) for _ in range(10)]
sleep(0)
stall(0.2)  # The signal is set, and all slices end, in one turn of the loop.
woken = joinall(waiters, timeout=20, raise_error=True)
assert len(woken) == len(waiters), len(woken)
"""


def test_no_call_hangs_if_its_signal_is_set_as_a_slice_ends():
    subprocess.run([sys.executable, "-c", SCENARIO], check=True, timeout=120)
