"""A Flask application with flask-jwt-extended whose logouts count: it asks revokd."""

import json
import os
import urllib.request

from flask import Flask, abort, request
from flask_jwt_extended import JWTManager, create_access_token, create_refresh_token, get_jwt_identity, jwt_required

app = Flask(__name__)
app.config["JWT_SECRET_KEY"] = "super-secret"  # as in the file that revokd reads
jwt = JWTManager(app)
users = {"1": {"name": "ann", "password": "tulip"}, "2": {"name": "bob", "password": "daisy"}}  # stands for your table


# What revokd adds begins here.

REVOKD = os.environ.get("REVOKD_ADDR", "http://127.0.0.1:7950") + "/revokd.v1.RevocationService/"
http = urllib.request.build_opener(urllib.request.ProxyHandler({}))  # tokens pass no proxy


def revokd(method: str, **question: object) -> dict:
    body = json.dumps(question).encode()
    call = urllib.request.Request(REVOKD + method, body, {"Content-Type": "application/json"})
    with http.open(call, timeout=5) as answer:
        return json.load(answer)


@app.errorhandler(OSError)  # revokd does not answer, or says 400: that is no token
def refused(error: OSError) -> tuple[dict, int]:
    return {"msg": f"revokd: {error}"}, 400 if getattr(error, "code", 0) == 400 else 503


@jwt.token_in_blocklist_loader  # runs before every handler with @jwt_required
def is_revoked(header: dict, claims: dict) -> bool:
    answer = revokd("Check", claims=claims)
    if answer.get("unknownCause") == "expired":
        return True  # its user logs in again
    if answer["verdict"] == "VERDICT_UNKNOWN":
        raise OSError("the token cannot be judged")
    return answer["verdict"] == "VERDICT_REVOKED"


def session() -> list[str]:
    """The two tokens of this browser or phone: one in the header, the other in the body."""
    access = request.headers.get("Authorization", "").removeprefix("Bearer ")
    return [access, request.json.get("refresh") or abort(400)]


@app.post("/logout")  # also with an access token that has expired
def logout() -> dict:
    for token in session():
        revokd("Revoke", token=token)
    return {}


@app.post("/logout-everywhere")
@jwt_required()
def logout_everywhere() -> dict:
    revokd("Revoke", who={"user": get_jwt_identity()})
    return {}


@app.post("/password")
@jwt_required()
def change_password() -> dict:
    id, password = get_jwt_identity(), request.json.get("password") or abort(400)
    others = {"who": {"user": id}, "keeps": [{"token": token} for token in session()]}
    revokd("Revoke", **others)  # first: if this fails, nothing has changed
    users[id]["password"] = password
    revokd("Revoke", **others)  # again: for logins with the old password meanwhile
    return {}


@app.delete("/me")
@jwt_required()
def delete_user() -> dict:
    revokd("Block", who={"user": get_jwt_identity()})
    del users[get_jwt_identity()]
    return {}


# The rest is as it was.


@app.post("/login")
def login() -> dict:
    for id, user in users.items():
        if (user["name"], user["password"]) == (request.json.get("name"), request.json.get("password")):
            return {"access": create_access_token(id), "refresh": create_refresh_token(id)}
    abort(401)


@app.post("/refresh")
@jwt_required(refresh=True)
def refresh() -> dict:
    return {"access": create_access_token(get_jwt_identity())}


@app.get("/me")
@jwt_required()
def me() -> dict:
    return {"user": get_jwt_identity()}
