"""A Flask application that keeps its blocklist in Redis, as the documentation of flask-jwt-extended describes. Only the port is a setting."""

import os
from datetime import timedelta

import redis
from flask import Flask
from flask_jwt_extended import JWTManager, create_access_token, get_jwt, jwt_required

app = Flask(__name__)
app.config["JWT_SECRET_KEY"] = "super-secret"
app.config["JWT_ACCESS_TOKEN_EXPIRES"] = lifetime = timedelta(hours=1)
jwt = JWTManager(app)
blocklist = redis.StrictRedis(host="localhost", port=int(os.environ["PORT"]), db=0, decode_responses=True)


@jwt.token_in_blocklist_loader
def is_revoked(header: dict, payload: dict) -> bool:
    return blocklist.get(payload["jti"]) is not None


@app.post("/login")
def login() -> str:
    return create_access_token("ann")


@app.delete("/logout")
@jwt_required()
def logout() -> dict:
    blocklist.set(get_jwt()["jti"], "", ex=lifetime)
    return {}


@app.get("/protected")
@jwt_required()
def protected() -> dict:
    return {}
