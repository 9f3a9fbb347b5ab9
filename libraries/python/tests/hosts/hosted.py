"""An application that has used the library before its host forks."""

import json
import os

from revokd import Revokd

revokd = Revokd(timeout=60)
revokd.allow(os.environ["TOKEN"])


def report(verdict):
    status = revokd.status()
    return json.dumps(
        {"pid": os.getpid(), "verdict": verdict.kind, "hits": status.hits, "calls": status.calls, "lease": status.lease}
    ).encode()


def wsgi(environ, start_response):
    body = report(revokd.check(environ.get("HTTP_AUTHORIZATION", "").removeprefix("Bearer ")))
    start_response("200 OK", [("Content-Length", str(len(body)))])
    return [body]


async def asgi(scope, _, send):
    body = report(await revokd.aio.check(dict(scope["headers"]).get(b"authorization", b"").removeprefix(b"Bearer ")))
    await send({"type": "http.response.start", "status": 200})
    await send({"type": "http.response.body", "body": body})
