"""The Python library beside Redis. bench/libraries.go runs it, and explains arguments and output."""

import asyncio
import contextlib
import socket
import subprocess
import sys
import tempfile
import time
import uuid
from collections import deque
from pathlib import Path

import redis
import redis.asyncio
from rig import Node, Program, free_port, sign, uvicorn

from revokd import Revokd

CONNECTIONS = 16
REQUESTS_PER_TOKEN = 50


class Redis(Program):
    def __init__(self, directory):
        port = free_port()
        command = ["redis-server", "--bind", "127.0.0.1", "--port", port, "--save", ""]
        super().__init__(directory, port, command, subprocess.DEVNULL)

    def ready(self):
        socket.create_connection(("127.0.0.1", self.port)).close()
        return True


def new_tokens(count):
    """Returns tokens of about 500 bytes."""
    return [sign(sub=uuid.uuid4().hex, sid=uuid.uuid4().hex, scope="x" * 150) for _ in range(count)]


def copies(tokens, times):
    """Each request brings a new string, whose hash Python has yet to compute."""
    return [token.encode().decode() for token in tokens * times]


async def measure(seconds, one_round):
    """Repeats a round, which returns its figures. The first round warms up."""
    end = time.monotonic() + seconds
    await one_round()
    while True:
        for name, value in (await one_round()).items():
            print(name, value)
        if time.monotonic() > end:
            return


def cost(call, arguments):
    began = time.process_time()
    for argument in arguments:
        call(argument)
    return (time.process_time() - began) / len(arguments) * 1e6


async def async_cost(call, arguments):
    began = time.process_time()
    for argument in arguments:
        await call(argument)
    return (time.process_time() - began) / len(arguments) * 1e6


async def checks(seconds, client, port):
    store = redis.Redis(host="127.0.0.1", port=port)

    async def one_round():
        keys, tokens = [uuid.uuid4().hex for _ in range(1000)], new_tokens(1000)
        return {
            "get": cost(store.get, keys),
            "new": cost(client.allow, tokens),
            "known": cost(client.allow, copies(tokens, 30)),
        }

    await measure(seconds, one_round)


async def async_checks(seconds, client, port):
    async def one_round():
        keys, tokens = [uuid.uuid4().hex for _ in range(1000)], new_tokens(1000)
        return {
            "get": await async_cost(store.get, keys),
            "new": await async_cost(client.aio.allow, tokens),
            "known": await async_cost(client.aio.allow, copies(tokens, 30)),
        }

    async with redis.asyncio.Redis(host="127.0.0.1", port=port) as store:
        await measure(seconds, one_round)


async def rate(port, tokens):
    async def connection():
        reader, writer = await asyncio.open_connection("127.0.0.1", port)
        while tokens:
            writer.write(f"GET /me HTTP/1.1\r\nHost: app\r\nAuthorization: Bearer {tokens.pop()}\r\n\r\n".encode())
            answer = await reader.readuntil(b"}")
            assert answer.startswith(b"HTTP/1.1 200"), answer
        writer.close()

    count, began = len(tokens), time.monotonic()
    await asyncio.gather(*(connection() for _ in range(CONNECTIONS)))
    return count / (time.monotonic() - began)


def requests(seconds, guards, directory, url, port):
    in_use = deque(new_tokens(REQUESTS_PER_TOKEN), REQUESTS_PER_TOKEN)

    async def one_round():
        tokens = []
        for token in new_tokens(16):  # With each login the oldest token goes, and all others make a request.
            in_use.appendleft(token)
            tokens += in_use
        return {name: await rate(app.port, tokens[::-1]) for name, app in apps.items()}

    options = {"path": Path(__file__).parent, "REDIS_PORT": str(port)}
    with contextlib.ExitStack() as stack:
        apps = {
            name: stack.enter_context(uvicorn(directory, url, "app:app", DENYLIST=name, **options)) for name in guards
        }
        asyncio.run(measure(seconds, one_round))


def main(part, seconds, *guards):
    with tempfile.TemporaryDirectory() as name:
        directory = Path(name)
        with (
            Node(directory, subprocess.DEVNULL) as node,
            Redis(directory) as store,
            Revokd(node.url, timeout=30) as client,
        ):
            # Three kinds of revocations are in force.
            token, session = new_tokens(2)
            client.revoke(token)
            client.revoke_session(session)
            client.revoke_user("somebody")
            if part == "requests":
                requests(float(seconds), guards, directory, node.url, store.port)
            else:
                asyncio.run({"checks": checks, "asyncio": async_checks}[part](float(seconds), client, store.port))


if __name__ == "__main__":
    main(*sys.argv[1:])
