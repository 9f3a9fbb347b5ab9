"""FastAPI and PyJWT with revokd: uvicorn fastapi_app:app."""

from typing import Annotated

import jwt
from fastapi import APIRouter, Body, Depends, FastAPI, HTTPException, Response
from users import PASSWORDS, SECRET, sign

from revokd import Revokd, RevokdError
from revokd.fastapi import Bearer, bearer_token, handle_error


async def verify(token: str) -> dict:
    return jwt.decode(token, SECRET, ["HS256"], audience="access")


async def verify_refresh(token: str) -> dict:
    return jwt.decode(token, SECRET, ["HS256"], audience="refresh")


revokd = Revokd()
auth = Bearer(revokd, verify, invalid=jwt.InvalidTokenError, remember=10)
app = FastAPI(exception_handlers={RevokdError: handle_error})
private = APIRouter(dependencies=[Depends(auth)])

Claims = Annotated[dict, Depends(auth)]
Renewal = Annotated[dict, Depends(Bearer(revokd, verify_refresh, invalid=jwt.InvalidTokenError))]
Token = Annotated[str, Depends(bearer_token)]
Field = Annotated[str, Body(embed=True)]


@app.post("/login")
async def login(username: Field, password: Field):
    if PASSWORDS.get(username) != password:
        raise HTTPException(401)
    return {"access": sign(username, "access", 900), "refresh": sign(username, "refresh", 86400)}


@app.post("/refresh")
async def renew(claims: Renewal):
    return {"access": sign(claims["sub"], "access", 900)}


@private.get("/me")
async def me(claims: Claims):
    return {"user": claims["sub"]}


@private.post("/logout")
async def logout(token: Token, refresh: Field, response: Response):
    receipt = await revokd.aio.revoke(token, refresh)  # log out
    response.headers["Revokd-After"] = receipt.after
    return {}


@private.post("/logout-everywhere")
async def logout_everywhere(claims: Claims):
    await revokd.aio.revoke_user(claims["sub"])  # log out everywhere
    return {}


@private.post("/password")
async def change_password(claims: Claims, token: Token, refresh: Field, password: Field):
    await revokd.aio.revoke_user(claims["sub"], keep=[token, refresh])  # log out the other devices
    PASSWORDS[claims["sub"]] = password
    await revokd.aio.revoke_user(claims["sub"], keep=[token, refresh])  # for logins with the old password meanwhile
    return {}


@private.delete("/me")
async def delete_user(claims: Claims):
    await revokd.aio.block(user=claims["sub"])  # the user is deleted or suspended
    return {}


app.include_router(private)
