"""uvloop, which uvicorn prefers, has its own code for connections."""

import asyncio
import gc
import socket
import time

import pytest
import uvloop
from rig import Node, sign

from revokd import Revokd

loops = pytest.mark.parametrize("run", [asyncio.run, uvloop.run], ids=["asyncio", "uvloop"])


@loops
def test_a_connection_that_is_given_up_at_any_step_leaves_no_error_to_the_loop(run, tmp_path):
    async def main(url):
        asyncio.get_running_loop().set_exception_handler(lambda _, context: errors.append(context["message"]))
        for steps in range(20):
            revokd = Revokd(url, timeout=60, follow=False)
            check = asyncio.create_task(revokd.aio.check(sign()))
            for _ in range(steps):
                time.sleep(0.005)  # noqa: ASYNC251  # so that the node answers between two steps of the loop
                await asyncio.sleep(0)
            for task in asyncio.all_tasks() - {asyncio.current_task()}:
                task.cancel()
            await asyncio.wait([check])
            assert (await revokd.aio.check(sign())).kind == "active"
            await revokd.aio.close()
        gc.collect()

    errors = []
    with Node(tmp_path, tls=True) as node:
        run(main(node.url))
    assert errors == []


@loops
def test_a_slow_lookup_ends_with_its_check_and_each_address_is_tried(run, node):
    async def getaddrinfo(_, port, **__):
        lookups.append(asyncio.get_running_loop().create_future())
        asked.set()
        return [(socket.AF_INET, socket.SOCK_STREAM, 0, "", (host, port)) for host in await lookups[-1]]

    async def main():
        asyncio.get_running_loop().getaddrinfo = getaddrinfo
        revokd = Revokd(f"http://localhost:{node.port}", timeout=60, follow=False)
        for hosts in None, ["127.0.0.2", "127.0.0.1"]:
            check = asyncio.create_task(revokd.aio.check(sign()))
            await asyncio.wait([check, asyncio.create_task(asked.wait())], return_when=asyncio.FIRST_COMPLETED)
            asked.clear()
            lookups[-1].set_result(hosts) if hosts else check.cancel()
            await asyncio.wait([check])
        assert (lookups[0].cancelled(), check.result().kind) == (True, "active")
        await revokd.aio.close()

    lookups, asked = [], asyncio.Event()
    run(main())
