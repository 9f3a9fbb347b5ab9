"""An MCP server with revokd, for the tokens of fastapi_app: uvicorn mcp_app:app."""

import jwt
from mcp.server.auth.provider import AccessToken
from mcp.server.auth.settings import AuthSettings
from users import SECRET

from revokd import Revokd
from revokd.mcp import Verifier

try:
    from mcp.server.mcpserver import MCPServer
except ImportError:  # version 1 of the SDK
    from mcp.server.fastmcp import FastMCP as MCPServer


class YourVerifier:
    async def verify_token(self, token: str) -> AccessToken | None:
        try:
            claims = jwt.decode(token, SECRET, ["HS256"], audience="access")
        except jwt.InvalidTokenError:
            return None
        return AccessToken(token=token, client_id=claims["sub"], scopes=[], expires_at=claims["exp"])


settings = AuthSettings(issuer_url="http://127.0.0.1:8000", resource_server_url=None)
verifier = Verifier(Revokd(), YourVerifier(), remember=10)
server = MCPServer("example", token_verifier=verifier, auth=settings)


@server.tool()
def add(a: int, b: int) -> int:
    return a + b


app = verifier.protect(server.streamable_http_app())
