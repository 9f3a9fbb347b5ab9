"""One FastAPI application, with the denylist that DENYLIST names."""

import os
from typing import Annotated

import jwt
import redis.asyncio
from fastapi import Depends, FastAPI, HTTPException, Request

from revokd import Revokd
from revokd.fastapi import Bearer, bearer_token

SECRET, DENYLIST = os.environ["JWT_SECRET"], os.environ["DENYLIST"]
store = redis.asyncio.Redis(host="127.0.0.1", port=int(os.environ["REDIS_PORT"]))


async def verify(token):
    return jwt.decode(token, SECRET, ["HS256"])


async def without(request: Request):
    return await verify(await bearer_token(request))


async def with_redis(request: Request):
    claims = await without(request)
    if await store.get(claims["jti"]):
        raise HTTPException(401)
    return claims


auth = {
    "none": without,
    "redis": with_redis,
    "revokd": Bearer(Revokd(timeout=30), verify),
    "once": Bearer(Revokd(timeout=30), verify, remember=10),
}[DENYLIST]
app = FastAPI()


@app.get("/me")
async def me(claims: Annotated[dict, Depends(auth)]):
    return {"user": claims["sub"]}
