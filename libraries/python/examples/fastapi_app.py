"""FastAPI and PyJWT with revokd: uvicorn fastapi_app:app."""

import uuid
from typing import Annotated

import jwt
from fastapi import APIRouter, Body, Depends, FastAPI, HTTPException
from users import PASSWORDS, SECRET, sign

from revokd import Revokd, RevokdError, verified
from revokd.fastapi import Bearer, bearer_token, handle_error


async def verify(token: str) -> dict:
    return jwt.decode(token, SECRET, ["HS256"], audience="access")


revokd = Revokd()
auth = Bearer(revokd, verify, invalid=jwt.InvalidTokenError, remember=10)
app = FastAPI(exception_handlers={RevokdError: handle_error})
private = APIRouter(dependencies=[Depends(auth)])

Claims = Annotated[dict, Depends(auth)]
Field = Annotated[str, Body(embed=True)]


async def verified_token(claims: Claims, token: Annotated[str, Depends(bearer_token)]):
    return verified(token)  # auth has accepted it


Token = Annotated[str, Depends(verified_token)]


def tokens(user: str, session: dict) -> dict:
    return {"access": sign(user, "access", 900, sid=session["sid"]), "refresh": sign(user, "refresh", 86400, **session)}


@app.post("/login")
async def login(username: Field, password: Field):
    stored = PASSWORDS.get(username)
    if stored != password:
        raise HTTPException(401)
    signed = tokens(username, {"sid": uuid.uuid4().hex})
    if PASSWORDS.get(username) != stored:  # it has changed during this login
        raise HTTPException(401)
    return signed


@app.post("/refresh")
async def renew(refresh: Field):
    try:
        claims = jwt.decode(refresh, SECRET, ["HS256"], audience="refresh")
    except jwt.InvalidTokenError:
        raise HTTPException(401) from None
    return tokens(claims["sub"], await revokd.aio.rotate(verified(refresh)))


@private.get("/me")
async def me(claims: Claims):
    return {"user": claims["sub"]}


@app.post("/logout")
async def logout(token: Annotated[str, Depends(bearer_token)]):
    try:  # An expired token still ends its session.
        jwt.decode(token, SECRET, ["HS256"], audience=["access", "refresh"], options={"verify_exp": False})
    except jwt.InvalidTokenError:
        raise HTTPException(401) from None
    await revokd.aio.logout(verified(token))
    return {}


@private.post("/logout-everywhere")
async def logout_everywhere(token: Token):
    await revokd.aio.logout_everywhere(token)
    return {}


@private.post("/password")
async def change_password(claims: Claims, token: Token, current: Field, password: Field):
    if PASSWORDS[claims["sub"]] != current:
        raise HTTPException(403)
    await revokd.aio.change_password(token, save=lambda: PASSWORDS.update({claims["sub"]: password}))
    return {}


@private.delete("/me")
async def delete_user(claims: Claims):
    await revokd.aio.block(user=claims["sub"])  # the user is deleted or suspended
    return {}


app.include_router(private)
