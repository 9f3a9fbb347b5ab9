"""A Flask application with flask-jwt-extended whose logouts count: it asks revokd."""

from flask import Flask, abort, request
from flask_jwt_extended import create_access_token, create_refresh_token, get_jwt_identity, jwt_required
from revokd.flask import JWTManager

app = Flask(__name__)
app.config["JWT_SECRET_KEY"] = "super-secret"  # as in the file that revokd reads
jwt = JWTManager(app)  # that of revokd: every @jwt_required asks the nodes of REVOKD_URL
users = {"1": {"name": "ann", "password": "tulip"}, "2": {"name": "bob", "password": "daisy"}}  # stands for your table


# What revokd adds begins here.


@app.post("/logout")  # also with an access token that has expired
def logout() -> dict:
    jwt.revokd.logout(request.headers.get("Authorization") or abort(400), request.json.get("refresh"))
    return {}


@app.post("/logout-everywhere")
@jwt_required()
def logout_everywhere() -> dict:
    jwt.logout_everywhere()
    return {}


@app.post("/password")
@jwt_required()
def change_password() -> dict:
    user, password = users[get_jwt_identity()], request.json.get("password") or abort(400)
    jwt.change_password(save=lambda: user.update(password=password))  # logs the other devices out
    return {}


@app.delete("/me")
@jwt_required()
def delete_user() -> dict:
    jwt.block_user(get_jwt_identity())
    del users[get_jwt_identity()]
    return {}


# The rest is as it was, but for the login's second read of the password.


@app.post("/login")
def login() -> dict:
    for id, user in users.items():
        stored = user["password"]
        if (user["name"], stored) == (request.json.get("name"), request.json.get("password")):
            tokens = {"access": create_access_token(id), "refresh": create_refresh_token(id)}
            if users[id]["password"] == stored:  # unless it has changed during this login
                return tokens
    abort(401)


@app.post("/refresh")
@jwt_required(refresh=True)
def refresh() -> dict:
    return {"access": create_access_token(get_jwt_identity())}


@app.get("/me")
@jwt_required()
def me() -> dict:
    return {"user": get_jwt_identity()}
