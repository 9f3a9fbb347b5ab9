"""Serves the applications that libraries/logouts compares with the last release's library and with today's."""

import json
import socket

import in_asgi
import in_django
import in_flask
import uvicorn
from starlette.applications import Starlette
from starlette.routing import Mount
from uvicorn.middleware.wsgi import WSGIMiddleware

APPLICATIONS = {
    "django": (in_django.app, in_django.ROUTES),
    "flask": (WSGIMiddleware(in_flask.app), ["logout", "logout-repeatable", "renew", "renew-both", "public"]),
    "fastapi": (in_asgi.api, ["logout", "logout-both", "renew", "renew-both", "public"]),
    "mcp-python": (in_asgi.mcp, ["logout", "renew", "public"]),
}

listener = socket.create_server(("127.0.0.1", 0))
listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
url = f"http://127.0.0.1:{listener.getsockname()[1]}/"
listed = [
    {"name": name, "url": url + name, "routes": routes, "rows": name == "django"}
    for name, (_, routes) in APPLICATIONS.items()
]
print(json.dumps(listed), flush=True)
app = Starlette(routes=[Mount("/" + name, app) for name, (app, _) in APPLICATIONS.items()])
uvicorn.Server(uvicorn.Config(app, access_log=False, timeout_keep_alive=600)).run([listener])
