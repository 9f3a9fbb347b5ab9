"""Flask-JWT-Extended with revokd: flask --app flask_app run."""

import signal
import sys

from flask import Flask, abort, request
from flask_jwt_extended import create_access_token, create_refresh_token, get_jwt_identity, jwt_required
from users import PASSWORDS, SECRET

from revokd.flask import JWTManager  # in place of that of flask_jwt_extended

if signal.getsignal(signal.SIGTERM) == signal.SIG_DFL:  # as with flask run. A normal exit releases revokd's lease.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit())

app = Flask(__name__)
app.config["JWT_SECRET_KEY"] = SECRET
jwt = JWTManager(app, remember=10)


@app.post("/login")
def login():
    user = request.json["username"]
    stored = PASSWORDS.get(user)
    if stored is None or stored != request.json["password"]:
        abort(401)
    tokens = {"access": create_access_token(user), "refresh": create_refresh_token(user)}
    if PASSWORDS.get(user) != stored:  # it has changed during this login
        abort(401)
    return tokens


@app.post("/refresh")
@jwt_required(refresh=True)
def renew():
    access, refresh = jwt.rotate()
    return {"access": access, "refresh": refresh}


@app.get("/me")
@jwt_required()
def me():
    return {"user": get_jwt_identity()}


@app.post("/logout")
@jwt_required(verify_type=False)  # send the refresh token, because the access token may have expired
def logout():
    jwt.logout()
    return {}


@app.post("/logout-everywhere")
@jwt_required()
def logout_everywhere():
    jwt.logout_everywhere()
    return {}


@app.post("/password")
@jwt_required()
def change_password():
    user, password = get_jwt_identity(), request.json["password"]
    if PASSWORDS[user] != request.json["current"]:
        abort(403)
    jwt.change_password(save=lambda: PASSWORDS.update({user: password}))
    return {}


@app.delete("/me")
@jwt_required()
def delete_user():
    jwt.block_user(get_jwt_identity())  # the user is deleted or suspended
    return {}
