from common import COOKIES, SECRET, SETTINGS
from flask import Flask, request
from flask_jwt_extended import jwt_required

from revokd import Revokd
from revokd.flask import JWTManager

app = Flask(__name__)
app.config.update(
    JWT_SECRET_KEY=SECRET,
    JWT_TOKEN_LOCATION="cookies" if COOKIES else "headers",
    JWT_ACCESS_COOKIE_NAME="access",
    JWT_REFRESH_COOKIE_NAME="refresh",
    JWT_COOKIE_CSRF_PROTECT=False,
)
jwt = JWTManager(app, revokd=Revokd(**SETTINGS))


@app.before_request
def move_refresh_token():
    """The framework has one header for both tokens."""
    if request.endpoint in ("renew", "renew-both"):
        request.environ["old_access"] = request.cookies.get("access") or request.headers.get("Authorization")
        request.environ["HTTP_AUTHORIZATION"] = "Bearer " + request.form["refresh"]


def logout():
    jwt.logout(request.form["refresh"])
    return {}


def renew():
    access, refresh = jwt.rotate()
    return {"access": access, "refresh": refresh}


def renew_both():
    return renew() if request.environ["old_access"] else ({}, 401)


for name, view, options in [
    ("me", lambda: "", {}),
    ("public", lambda: "", {"optional": True}),
    ("renew", renew, {"refresh": True}),
    ("renew-both", renew_both, {"refresh": True}),
    ("logout", logout, {}),
    ("logout-repeatable", logout, {"skip_revocation_check": True}),
]:
    app.add_url_rule("/" + name, name, jwt_required(**options)(view), methods=["POST"])
