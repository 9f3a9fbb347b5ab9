"""What the program that hosts the library means for the follower and its lease."""

import atexit
import functools
import os
import re
import socket
import sys
from collections.abc import Callable
from typing import Any

# Each releases a lease, and is told whether that is for good.
holders: set[Callable[[bool], None]] = set()


def make_name() -> str:
    """Returns a name for this process. Its end tells containers apart that have the same host name and process id."""
    host = re.sub(r"[^A-Za-z0-9._-]", "_", socket.gethostname()[:48])
    return f"{host}-{os.getpid()}-{os.urandom(2).hex()}"


def before_uwsgi_forks() -> bool:
    """uWSGI forks without Python's hooks. Its workers may hang if another thread is running then."""
    uwsgi = sys.modules.get("uwsgi")
    return uwsgi is not None and hasattr(uwsgi, "mule_id") and uwsgi.worker_id() == uwsgi.mule_id() == 0


def stops_threads() -> bool:
    """Reports whether threads stand still between requests. Every write would then wait out their lease."""
    return "AWS_LAMBDA_FUNCTION_NAME" in os.environ or not getattr(sys.modules.get("uwsgi"), "has_threads", True)


@functools.cache
def release_at_exit(pid: int) -> None:
    """Sets the hooks, once for each process id."""
    atexit.register(_release, True)
    if util := sys.modules.get("multiprocessing.util"):  # Its children end without atexit.
        util.Finalize(None, _release, (True,), exitpriority=0)
    if uwsgi := sys.modules.get("uwsgi"):  # With gevent it skips atexit, and calls only this hook.
        hook = getattr(uwsgi, "atexit", lambda: None)

        def hook_and_release() -> None:
            try:
                hook()
            finally:
                _release(True)

        vars(uwsgi)["atexit"] = hook_and_release
    if server := getattr(sys.modules.get("uvicorn"), "Server", None):
        shutdown = server.shutdown

        # After this method uvicorn dies of the signal that has stopped it, without atexit.
        @functools.wraps(shutdown)
        async def shutdown_and_release(*args: Any, **kwargs: Any) -> None:
            try:
                await shutdown(*args, **kwargs)
            finally:
                _release(False)

        server.shutdown = shutdown_and_release


def _release(for_good: bool) -> None:
    for release in holders.copy():
        release(for_good)
