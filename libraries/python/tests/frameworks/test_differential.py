"""Flask, FastAPI and MCP applications answer alike with and without their adapter, except for a revoked token."""

import json
import subprocess
import sys
import time
from typing import Annotated

import fastapi
import flask
import flask_jwt_extended as extended
import jwt
import pytest
from mcp.server.auth import provider as oauth
from rig import SECRET, Node, sign
from test_verifiers import CLIENT, FLASK_READERS, FLASK_VERIFIERS, MCPServer, OwnProvider, answer, mcp_settings

from revokd import Revokd, mcp
from revokd.fastapi import Bearer, bearer_token
from revokd.flask import JWTManager

ISSUER = "https://login.example"


@pytest.fixture(scope="module")
def revokd(tmp_path_factory):
    with Node(tmp_path_factory.mktemp("node")) as node, Revokd(node.url, timeout=60) as client:
        yield client


def tokens(revokd, kind):
    """Returns tokens of that type by what is wrong with them. The applications themselves know which one is spent."""
    now, claims = int(time.time()), {"type": kind, "fresh": True, "csrf": "c", "iss": ISSUER}
    made = {
        "good": sign(**claims),
        "just expired": sign(**claims, iat=now - 905, exp=now - 5),
        "long expired": sign(**claims, iat=now - 4500, exp=now - 3600),
        "not yet valid": sign(**claims, nbf=now + 600),
        "forged": sign("another secret, which has more than 32 bytes", **claims),
        "foreign": sign(**claims | {"iss": "https://other.example"}),
        "of the other type": sign(**claims | {"type": "access" if kind == "refresh" else "refresh"}),
        "spent": sign(**claims, spent=True),
        "opaque": "no-jwt",
        "revoked": sign(**claims),
    }
    revokd.revoke(made["revoked"])
    return made


def differences(plain, adapted, made):
    """Returns the adapter's status for each token about which the two applications disagree, in status or body."""
    answers = {name: (plain(token), adapted(token)) for name, token in made.items()}
    assert answers["good"][0][0] == 200, "the application must accept a good token"
    return {name: ours[0] for name, (theirs, ours) in answers.items() if ours != theirs}


def flask_app(manager, use):
    app = flask.Flask(__name__)
    app.config.update(JWT_SECRET_KEY=SECRET, JWT_DECODE_ISSUER=ISSUER, JWT_TOKEN_LOCATION=["headers", "cookies"])
    manager.init_app(app)
    manager.token_in_blocklist_loader(lambda _, claims: "spent" in claims)

    @app.get("/")
    def view():
        use(flask.request.args["jwt"])
        return {}

    def call(token):
        headers = {"Authorization": "Bearer " + token, "Cookie": "access_token_cookie=" + token}
        client = app.test_client(use_cookies=False)
        response = client.get("/?jwt=" + token, headers=headers, json={"access_token": token})
        return response.status_code, response.data

    return call


@pytest.mark.parametrize("remember", [0, 300])
@pytest.mark.parametrize("way", FLASK_VERIFIERS)
def test_flask_verifiers(revokd, way, remember):
    kind, use = FLASK_VERIFIERS[way]
    plain, adapted = extended.JWTManager(), JWTManager(revokd=revokd, remember=remember)
    evicted = {"long expired": 401} if "allow_expired" in way else {}  # It has no sid.
    found = differences(flask_app(plain, use), flask_app(adapted, use), tokens(revokd, kind))
    assert found == {"revoked": 401, **evicted}


@pytest.mark.parametrize("way", FLASK_READERS)
def test_flask_readers(revokd, way):
    plain, adapted = (flask_app(one, FLASK_READERS[way]) for one in (extended.JWTManager(), JWTManager(revokd=revokd)))
    assert differences(plain, adapted, tokens(revokd, "access")) == {}


def test_flask_fails_if_another_manager_has_taken_its_place(revokd):
    """An extension with a JWTManager of its own does that."""
    app, ours = flask.Flask(__name__), JWTManager(revokd=revokd)
    app.testing = True
    for manager in ours, extended.JWTManager():
        manager.init_app(app)
    with pytest.raises(RuntimeError, match="no token is checked"):
        app.test_client().get("/")

    for last in ours, JWTManager(revokd=revokd):
        app = flask.Flask(__name__)
        for manager in ours, extended.JWTManager(), last:
            manager.init_app(app)
        assert app.test_client().get("/").status_code == 404


@pytest.mark.parametrize("target", ["JWTManager._decode_jwt_from_config", "view_decorators._decode_jwt_from_request"])
def test_flask_does_not_start_without_what_it_relies_on(target):
    program = f"import flask_jwt_extended; del flask_jwt_extended.{target}; import revokd.flask"
    ended = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=False)
    assert ended.returncode == 1
    assert target.partition(".")[2] in ended.stderr.splitlines()[-1]


def decode(token):
    claims = jwt.decode(token, SECRET, ["HS256"], issuer=ISSUER)
    if "spent" in claims:
        raise jwt.InvalidTokenError("spent")
    return claims


def verify(token):
    try:
        return decode(token)
    except jwt.InvalidTokenError as error:
        raise fastapi.HTTPException(403, str(error)) from error


async def verify_async(token):
    return verify(token)


def fastapi_app(dependency):
    app = fastapi.FastAPI()

    @app.post("/")
    def view(claims: Annotated[dict, fastapi.Depends(dependency)]):
        return claims

    return lambda token: answer(app, "/", token)


@pytest.mark.parametrize("options", [{}, {"remember": 300}, {"renewal": True}], ids=json.dumps)
@pytest.mark.parametrize("verifier", [verify, verify_async])
def test_fastapi(revokd, verifier, options):
    def own(token: Annotated[str, fastapi.Depends(bearer_token)]):
        return verify(token)

    plain, adapted = fastapi_app(own), fastapi_app(Bearer(revokd, verifier, **options))
    assert differences(plain, adapted, tokens(revokd, "access")) == {"revoked": 401}


class StrictProvider(OwnProvider):
    def load(self, result, token, kind):
        try:
            decode(token)
        except jwt.InvalidTokenError:
            return None
        return super().load(result, token, kind)

    async def exchange_refresh_token(self, *_):
        return oauth.OAuthToken(access_token="next")


def mcp_app(**verifier):
    server = MCPServer("test", auth=mcp_settings(), **verifier)

    @server.custom_route("/me", ["POST"])
    async def login(request):
        return fastapi.Response(status_code=200 if request.user.is_authenticated else 401)

    return server.streamable_http_app()


def test_mcp_verifier(revokd):
    own = oauth.ProviderTokenVerifier(StrictProvider())
    adapter = mcp.Verifier(revokd, own)
    plain, adapted = mcp_app(token_verifier=own), adapter.protect(mcp_app(token_verifier=adapter))

    calls = (lambda token, app=app: answer(app, "/me", token) for app in (plain, adapted))
    assert differences(*calls, tokens(revokd, "access")) == {"revoked": 401}


def me(app, token):
    return answer(app, "/me", token)


def renew(app, token):
    return answer(app, "/token", grant_type="refresh_token", refresh_token=token, **CLIENT)


@pytest.mark.parametrize(("kind", "route", "refusal"), [("access", me, 401), ("refresh", renew, 400)])
def test_mcp_provider(revokd, kind, route, refusal):
    adapter = mcp.Provider(revokd, StrictProvider())
    plain = mcp_app(auth_server_provider=StrictProvider())
    adapted = adapter.protect(mcp_app(auth_server_provider=adapter))

    calls = (lambda token, app=app: route(app, token) for app in (plain, adapted))
    assert differences(*calls, tokens(revokd, kind)) == {"revoked": refusal}


def test_mcp_fails_if_the_server_got_the_inner_verifier(revokd):
    own = oauth.ProviderTokenVerifier(StrictProvider())
    with pytest.raises(RuntimeError, match="no token is checked"):
        mcp.Verifier(revokd, own).protect(mcp_app(token_verifier=own))
    with pytest.raises(RuntimeError, match="no token is checked"):
        mcp.Provider(revokd, own.provider).protect(mcp_app(auth_server_provider=StrictProvider()))


@pytest.mark.parametrize("key", ["key", "sk.live.4f9a0c", sign("a partner's secret" * 2)], ids=["plain", "dots", "JWT"])
def test_mcp_lets_an_outer_verifier_take_other_tokens_itself(revokd, key):
    class Outer:
        async def verify_token(self, token):
            own = oauth.AccessToken(token=token, client_id="agent", scopes=[])
            return own if token == key else await adapter.verify_token(token)

    adapter, sent = mcp.Verifier(revokd, oauth.ProviderTokenVerifier(StrictProvider())), tokens(revokd, "access")
    app = adapter.protect(mcp_app(token_verifier=Outer()))
    assert [answer(app, "/me", token)[0] for token in (key, sent["good"], sent["revoked"])] == [200, 200, 401]


def test_mcp_takes_false_for_a_rejection_as_the_sdk_does(revokd):
    class Rejecting:
        async def verify_token(self, _):
            return False

    adapter = mcp.Verifier(revokd, Rejecting())
    plain, adapted = mcp_app(token_verifier=Rejecting()), adapter.protect(mcp_app(token_verifier=adapter))
    assert answer(adapted, "/me", "opaque") == answer(plain, "/me", "opaque")
