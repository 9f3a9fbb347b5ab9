"""The Python library beside Redis. Run it with libraries/python/check bench.

The candidates take turns, and each figure is the median of the rounds. Ratios are taken within a round.
"""

import asyncio
import contextlib
import random
import socket
import statistics
import subprocess
import tempfile
import time
import uuid
from pathlib import Path

import redis
import redis.asyncio
from rig import Node, Program, free_port, sign, uvicorn

from revokd import Revokd

ROUNDS = 7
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


def report(title, unit, rounds, base):
    print(f"\n{title}")
    for name in rounds[0]:
        ratio = statistics.median(figures[name] / figures[base] for figures in rounds)
        text = f"1/{1 / ratio:.0f}" if ratio < 0.2 else f"{ratio:.2f}"
        print(f"  {name:22}{statistics.median(figures[name] for figures in rounds):10.1f} {unit}{text:>8}")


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


async def checks(client, port):
    blocking, store = redis.Redis(host="127.0.0.1", port=port), redis.asyncio.Redis(host="127.0.0.1", port=port)
    threads, tasks = [], []
    for _ in range(ROUNDS):
        keys, tokens, more = [uuid.uuid4().hex for _ in range(1000)], new_tokens(1000), new_tokens(1000)
        threads.append(
            {
                "Redis GET": cost(blocking.get, keys),
                "a new token": cost(client.allow, tokens),
                "a token seen before": cost(client.allow, copies(tokens, 30)),
            }
        )
        tasks.append(
            {
                "Redis GET": await async_cost(store.get, keys),
                "a new token": await async_cost(client.aio.allow, more),
                "a token seen before": await async_cost(client.aio.allow, copies(more, 30)),
            }
        )
    await store.aclose()
    report("Processor time in the application, threads", "us", threads, "Redis GET")
    report("Processor time in the application, asyncio", "us", tasks, "Redis GET")


async def load(port, tokens):
    async def connection():
        reader, writer = await asyncio.open_connection("127.0.0.1", port)
        while tokens:
            writer.write(f"GET /me HTTP/1.1\r\nHost: app\r\nAuthorization: Bearer {tokens.pop()}\r\n\r\n".encode())
            answer = await reader.readuntil(b"}")
            assert answer.startswith(b"HTTP/1.1 200"), answer
        writer.close()

    await asyncio.gather(*(connection() for _ in range(CONNECTIONS)))


def applications(directory, url, port):
    options = {"path": Path(__file__).parent, "REDIS_PORT": str(port)}
    with contextlib.ExitStack() as stack:
        apps = {
            name: stack.enter_context(uvicorn(directory, url, "app:app", DENYLIST=name, **options))
            for name in ("redis", "none", "revokd", "revokd, remember=10")
        }
        rates, costs = [{} for _ in range(ROUNDS)], [{} for _ in range(ROUNDS)]
        for rate, used in zip(rates, costs, strict=True):
            tokens = new_tokens(40) * REQUESTS_PER_TOKEN
            random.shuffle(tokens)
            for name, app in apps.items():
                before, began = app.call("GET", "/time").json(), time.monotonic()
                asyncio.run(load(app.port, tokens.copy()))
                rate[name] = len(tokens) / (time.monotonic() - began)
                used[name] = (app.call("GET", "/time").json() - before) / len(tokens) * 1e6
    report("FastAPI in one uvicorn worker, requests", "/s", rates, "redis")
    report("The same, processor time of the worker for a request", "us", costs, "redis")


def main():
    with tempfile.TemporaryDirectory() as name:
        directory = Path(name)
        with Node(directory, subprocess.DEVNULL) as node, Redis(directory) as store:
            with Revokd(node.url, timeout=30) as client:
                # Three kinds of revocations are in force.
                token, session = new_tokens(2)
                client.revoke(token)
                client.revoke_session(session)
                client.revoke_user("somebody")
                asyncio.run(checks(client, store.port))
            applications(directory, node.url, store.port)


if __name__ == "__main__":
    main()
