"""A FastAPI application, with revokd and with a denylist in Redis.

bench/scenario_requests.go explains the arguments.
"""

import asyncio
import os
import sys
from collections.abc import Awaitable, Callable
from typing import Annotated, Any

import jwt
import redis.asyncio
import uvicorn
import uvloop
from fastapi import Depends, FastAPI, HTTPException, Request

from revokd import Revokd
from revokd.fastapi import Bearer, bearer_token

SECRET = os.environ["JWT_SECRET"]
Claims = dict[str, Any]


async def verify(token: str) -> Claims:
    return jwt.decode(token, SECRET, ["HS256"])


def with_redis(url: str) -> Callable[[Request], Awaitable[Claims]]:
    denylist = redis.asyncio.Redis.from_url(url)

    async def guard(request: Request) -> Claims:
        claims = await verify(await bearer_token(request))
        if await denylist.exists(claims["jti"]):
            raise HTTPException(401)
        return claims

    return guard


async def serve(port: str, url: str) -> None:
    guard = with_redis(url) if url.startswith("redis:") else Bearer(Revokd(url, timeout=30), verify)
    app = FastAPI()

    @app.get("/me")
    async def me(claims: Annotated[Claims, Depends(guard)]) -> dict[str, str]:
        return {"user": claims["sub"]}

    config = uvicorn.Config(app, "127.0.0.1", int(port), log_level="warning", timeout_keep_alive=600)
    await uvicorn.Server(config).serve()


async def main() -> None:
    await asyncio.gather(*(serve(*argument.split("=", 1)) for argument in sys.argv[1:]))


if __name__ == "__main__":
    uvloop.run(main())
