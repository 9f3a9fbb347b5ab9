"""FastAPI and an MCP server."""

import uuid

import jwt
from common import COOKIES, SECRET, SETTINGS
from fastapi import Depends, FastAPI, Request
from fastapi.responses import JSONResponse, Response
from mcp.server.auth.provider import AccessToken, RefreshToken
from mcp.server.auth.settings import AuthSettings, RevocationOptions
from mcp.server.mcpserver import MCPServer
from mcp.shared.auth import OAuthClientInformationFull

from revokd import Revokd, RevokdError
from revokd.fastapi import Bearer, bearer_token, handle_error
from revokd.mcp import Provider

revokd = Revokd(**SETTINGS)


def verify(token, kind="access"):
    try:
        claims = jwt.decode(token, SECRET, ["HS256"])
    except jwt.InvalidTokenError:
        return None
    return claims if claims["type"] == kind else None


async def renew(request: Request):
    token = (await request.form())["refresh"]
    if not (claims := verify(token, "refresh")):
        return Response(status_code=401)
    claims.update(await revokd.aio.rotate(token))
    new = {kind: {"type": kind, "token_type": kind, "jti": uuid.uuid4().hex} for kind in ("access", "refresh")}
    return JSONResponse({kind: jwt.encode(claims | own, SECRET) for kind, own in new.items()})


async def public(request: Request):
    return Response()


async def logout(request: Request):
    await revokd.aio.logout(await bearer_token(request), (await request.form())["refresh"])


async def renew_both(request: Request):
    return await renew(request) if await bearer_token(request) else Response(status_code=401)


def behind_proxy(app, logout_path):
    """Both adapters read only Authorization, so an application with cookies copies its token there."""

    async def proxy(scope, receive, send):
        if COOKIES and (token := Request(scope).cookies.get("access")):
            scope["headers"].append((b"authorization", b"Bearer " + token.encode()))
        scope["path"] = scope["path"].replace("/logout", logout_path)
        await app(scope, receive, send)

    return proxy


app = FastAPI(exception_handlers={RevokdError: handle_error})
private = [Depends(Bearer(revokd, verify))]
app.post("/me", dependencies=private)(public)
app.post("/logout", dependencies=private)(logout)
app.post("/logout-both")(logout)
app.post("/renew")(renew)
app.post("/renew-both")(renew_both)
app.post("/public")(public)
api = behind_proxy(app, "/logout")


class OwnProvider:
    async def get_client(self, client_id):
        details = {"redirect_uris": ["http://127.0.0.1"], "token_endpoint_auth_method": "client_secret_post"}
        return OAuthClientInformationFull(client_id=client_id, client_secret="s", **details)

    async def load_access_token(self, token):
        return verify(token) and AccessToken(token=token, client_id="app", scopes=[])

    async def load_refresh_token(self, _, token):
        return verify(token, "refresh") and RefreshToken(token=token, client_id="app", scopes=[])

    async def revoke_token(self, token):
        pass


async def me(request):
    return Response(status_code=200 if request.user.is_authenticated else 401)


provider, options = Provider(revokd, OwnProvider()), RevocationOptions(enabled=True)
auth = AuthSettings(issuer_url="http://127.0.0.1", resource_server_url=None, revocation_options=options)
server = MCPServer("test", auth=auth, auth_server_provider=provider, log_level="ERROR")
for route in me, renew, public:
    server.custom_route("/" + route.__name__, ["POST"])(route)
mcp = behind_proxy(provider.protect(server.streamable_http_app()), "/revoke")
