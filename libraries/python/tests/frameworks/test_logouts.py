"""The logouts against a real node, also where a framework has its own name for the user."""

import asyncio
import subprocess
from types import SimpleNamespace

import flask
import flask_jwt_extended
import pytest
from rig import SECRET, Node, sign
from test_adapters import run_django

from revokd import Refused, Revokd
from revokd.flask import JWTManager


@pytest.fixture
def deaf(node):
    """A client that learns of a revocation only by its own write."""
    with Revokd(node.url, timeout=60, follow=False, max_lag=300) as client:
        yield client


def active(client, *tokens):
    return [{"active": True, "revoked": False}[client.check(token).kind] for token in tokens]


@pytest.mark.parametrize("style", ["threads", "asyncio"])
def test_each_logout_ends_its_tokens_and_the_next_login_works(deaf, style):
    calls, done = (deaf, lambda result: result) if style == "threads" else (deaf.aio, asyncio.run)
    for name, left in [
        ("logout", [False, False, True, True]),
        ("logout_everywhere", [False, False, False, True]),
        ("logout_other_devices", [True, True, False, True]),
        ("logout_user", [False, False, False, True]),
    ]:
        tokens = [sign(sub=name), sign(sub=name), sign(sub=name), sign(sub="bob")]
        assert all(active(deaf, *tokens))
        done(getattr(calls, name)(*([name] if name == "logout_user" else tokens[:2]), reason="pasword_changed"))
        assert active(deaf, sign(sub=name), *tokens) == [True, *left], name


def test_a_logout_that_fails_after_its_write_counts_at_once(deaf):
    token = sign()
    deaf.allow(token)
    with pytest.raises(Refused):
        deaf.logout(token, sign("another secret"))
    assert active(deaf, token) == [False]


def test_a_void_logout_fails_and_a_void_revocation_warns(deaf, caplog):
    with pytest.raises(Refused, match="--user-claim"):
        deaf.logout_everywhere(sign(sub=None, account=7))
    deaf.revoke_user("1e+21")
    assert "void_number" in caplog.text


@pytest.mark.parametrize(("claim", "setup"), [("sub", True), ("identity", True), ("account", False)])
def test_flask_follows_its_identity_claim(tmp_path, claim, setup):
    with Node(tmp_path, tls=setup) as node, Revokd(node.url, timeout=60) as revokd:
        app = flask.Flask(__name__)
        app.config.update(JWT_SECRET_KEY=SECRET, JWT_IDENTITY_CLAIM=claim)
        jwt = JWTManager(app, revokd=revokd)
        jwt.user_identity_loader(lambda user: user.name)
        ann, bob = SimpleNamespace(name="ann"), SimpleNamespace(name="bob")

        def login(user):
            # By its own rule the node would take email for the user, which the refresh token lacks.
            with app.app_context():
                access = flask_jwt_extended.create_access_token(user, additional_claims={"email": user.name + "@a.b"})
                return access, flask_jwt_extended.create_refresh_token(user)

        for call, left in [
            (jwt.logout, [False, False, True, True]),
            (jwt.logout_other_devices, [True, True, False, False]),
            (jwt.logout_everywhere, [False] * 4),
            (lambda _: jwt.logout_user(ann), [False] * 4),
            (lambda keep: revokd.revoke_user("ann", keep=[keep], wait=True), [False, True, False, False]),
        ]:
            here, there, other = login(ann), login(ann), login(bob)
            assert all(active(revokd, *here, *there, *other))
            with app.test_request_context(headers={"Authorization": "Bearer " + here[0]}):
                flask_jwt_extended.verify_jwt_in_request()
                call(here[1])
            assert active(revokd, *here, *there, *other) == [*left, True, True]


@pytest.mark.parametrize(
    ("claim", "beside", "flag", "fits"),
    [
        ("sub", "user_id", None, True),
        ("uid", "email", None, True),
        ("userID", "email", None, True),
        ("account", "email", "account", True),
        ("user_id", "sub", "user_id", True),
        ("account", "email", None, False),
        ("sub", "email", "account", False),
        ("user_id", "sub", None, False),
        ("username", "id", None, False),
    ],
)
def test_a_block_fits_the_tokens_and_an_operator_lifts_it_or_it_is_refused(tmp_path, claim, beside, flag, fits):
    with Node(tmp_path, user_claim=flag) as node, Revokd(node.url, timeout=60, max_lag=0) as revokd:
        app = flask.Flask(__name__)
        app.config["JWT_IDENTITY_CLAIM"] = claim
        jwt = JWTManager(app, revokd=revokd)
        jwt.user_identity_loader(lambda user: user.name)
        ann = SimpleNamespace(name="ann")
        tokens = [sign(**{"sub": None, beside: name + "@a.b", claim: name}) for name in ("ann", "bob")]
        assert active(revokd, *tokens) == [True, True]

        def operator(_):
            command = [node.command[0], "unblock", "--user", "ann"]
            subprocess.run(command, env={**node.environment, "REVOKD_URL": node.url}, check=True)

        for unblock in operator, jwt.unblock_user:
            if not fits:
                with pytest.raises(Refused, match="--user-claim " + claim):
                    jwt.block_user(ann)
                continue
            jwt.block_user(ann)
            assert active(revokd, *tokens) == [False, True]
            unblock(ann)
            assert active(revokd, *tokens) == [True, True]


def test_a_claim_that_the_credential_may_not_name_fails_with_the_flag(tmp_path):
    with Node(tmp_path, tls=True) as node, Revokd(node.url, timeout=60) as revokd:
        app = flask.Flask(__name__)
        app.config["JWT_IDENTITY_CLAIM"] = "account"
        with pytest.raises(Refused, match="--user-claim"):
            JWTManager(app, revokd=revokd).logout_user("ann")


DJANGO = """
import django_app
from types import SimpleNamespace
from rest_framework_simplejwt import models, tokens
from revokd import simplejwt

django_app.settings.REVOKD.update(timeout=60)
tokens.api_settings.USER_ID_FIELD, tokens.api_settings.USER_ID_CLAIM = {settings}
ann, bob = (django_app.User.objects.get(username=name) for name in ("ann", "bob"))

def login(user):
    refresh = tokens.RefreshToken.for_user(user)
    del refresh["sid"]
    access = refresh.access_token
    access["email"] = user.username + "@a.b"
    return str(access), str(refresh)

def active(*texts):
    return [simplejwt.client().check(text).kind == "active" for text in texts]

for call, left in [
    (lambda: simplejwt.logout(request, here[1]), [False, False, True, True]),
    (lambda: simplejwt.logout_other_devices(request, here[1]), [True, True, False, False]),
    (lambda: simplejwt.logout_everywhere(request), [False] * 4),
    (lambda: simplejwt.logout_user(ann), [False] * 4),
    (lambda: simplejwt.logout_user(models.TokenUser(request.auth)), [False] * 4),
    (lambda: simplejwt.client().revoke_user(simplejwt._id_of(ann), wait=True), [False] * 4),
    (lambda: simplejwt.block_user(ann), [False] * 4),
]:
    here, there, other = login(ann), login(ann), login(bob)
    assert all(active(*here, *there, *other))
    request = SimpleNamespace(auth=tokens.AccessToken(here[0].encode()))
    call()
    assert active(*here, *there, *other) == [*left, True, True]
simplejwt.unblock_user(ann)
assert all(active(*login(ann)))
for no_user in ann.id, django_app.User(username=None):
    try:
        simplejwt.logout_user(no_user)
    except TypeError:
        continue
    raise AssertionError("an id of another field would log out nobody")
"""


@pytest.mark.parametrize(("settings", "flag"), [(("username", "user_id"), None), (("id", "account"), "account")])
def test_django_follows_the_settings_of_simplejwt(tmp_path, settings, flag):
    with Node(tmp_path, user_claim=flag) as node:
        run_django(DJANGO.format(settings=settings), node, tmp_path)
