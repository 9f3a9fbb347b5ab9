"""The examples, each in its real framework and with a real node."""

import json
import time
from concurrent.futures import ThreadPoolExecutor
from copy import copy

import pytest
from rig import Node, patient, sign, until

from revokd import Revokd

UVICORN = ["--port", "{port}", "--log-level", "warning"]
COMMANDS = {
    "flask": ["flask", "--app", "flask_app", "run", "--port", "{port}"],
    "django": ["django_app", "runserver", "--noreload", "127.0.0.1:{port}"],
    "fastapi": ["uvicorn", "fastapi_app:app", *UVICORN],
}


class Login:
    def __init__(self, app, user="ann", password="tulip"):
        self.app = app
        tokens = app.call("POST", "/login", body={"username": user, "password": password}).json()
        self.access, self.refresh = tokens["access"], tokens["refresh"]

    def me(self, **headers):
        return self.app.call("GET", "/me", self.access, headers=headers).status

    def post(self, path, **body):
        return self.app.call("POST", path, self.access, {"refresh": self.refresh, **body})

    def renew(self):
        answer = self.app.call("POST", "/refresh", self.refresh, {"refresh": self.refresh})
        if answer.status == 200:
            self.access, self.refresh = answer.json()["access"], answer.json()["refresh"]
        return answer.status


def syncs(node):
    lines = node.call("GET", "/metrics").body.decode().splitlines()
    return sum(float(line.split()[-1]) for line in lines if line.startswith("revokd_sync_verdicts_total"))


@pytest.mark.parametrize("framework", COMMANDS)
def test_life_of_a_login(framework, tmp_path):
    node = Node(tmp_path)
    with patient(tmp_path, node.url, *COMMANDS[framework]) as app:
        # No node at all: the application starts, and a token is refused without the end of its login.
        phone = Login(app)
        assert (phone.me(), phone.renew()) == (503, 503)
        assert b"127.0.0.1" not in app.call("GET", "/me", phone.access).body
        assert app.call("GET", "/me").status == 401
        with node:
            until(lambda: (syncs(node), phone.me()) == (syncs(node), 200), "a check under a lease")
            before = syncs(node)
            assert [phone.me() for _ in range(20)] == [200] * 20
            assert syncs(node) - before < 10

            forged = phone.access.rpartition(".")[0] + "." + sign().rpartition(".")[2]
            assert app.call("GET", "/me", forged).status in (401, 422)
            assert app.call("GET", "/me", phone.refresh).status in (401, 422)
            assert (phone.renew(), phone.me()) == (200, 200)

            laptop, tablet, bob = Login(app), Login(app), Login(app, "bob", "daisy")
            assert (laptop.me(), tablet.me(), bob.me()) == (200, 200, 200)
            assert phone.post("/logout").status == 200
            assert (phone.me(), phone.renew(), laptop.me()) == (401, 401, 200)
            with Revokd(node.url, timeout=60) as admin:
                after = admin.revoke(sign()).after
            before = syncs(node)
            assert [laptop.me(**{"Revokd-After": after}) for _ in range(3)] == [200] * 3
            assert syncs(node) - before == 3
            assert laptop.me(**{"Revokd-After": "junk"}) == 200
            assert laptop.me(**{"Revokd-After": "x" * 3000}) == 503
            assert laptop.me() == 200

            # Tabs that renew together all go on. An older token ends its session, and no other.
            owner = Login(app)
            thief, tabs = copy(owner), [copy(owner) for _ in range(4)]
            with ThreadPoolExecutor(4) as pool:
                assert list(pool.map(Login.renew, tabs)) == [200] * 4
            assert (tabs[2].renew(), tabs[2].me(), owner.me()) == (200, 200, 200)
            assert (thief.renew(), owner.me(), tabs[2].me(), tabs[2].renew(), laptop.me()) == (401, 401, 401, 401, 200)

            # A logout also ends the token that is still within its grace period.
            leaver = Login(app)
            spent = copy(leaver)
            assert (leaver.renew(), leaver.post("/logout").status, spent.renew()) == (200, 200, 401)

            # Another program revokes.
            other = Login(app)
            assert other.me() == 200
            with Revokd(node.url, timeout=60) as admin:
                admin.revoke(other.access)
            until(lambda: other.me() == 401)

            assert (laptop.post("/password", current="guess", password="rose").status, tablet.me()) == (403, 200)
            assert laptop.post("/password", current="tulip", password="rose").status == 200
            assert (laptop.me(), tablet.me(), tablet.renew(), bob.me()) == (200, 401, 401, 200)
            again = Login(app, password="rose")
            assert (again.me(), laptop.renew(), laptop.me()) == (200, 200, 200)

            assert again.post("/logout-everywhere").status == 200
            assert (again.me(), laptop.me(), laptop.renew(), bob.me()) == (401, 401, 401, 200)
            assert Login(app, password="rose").me() == 200

            # A dead node: a known token goes on while the node's last word is fresh, and nothing else does.
            asked = time.monotonic()
            known = Login(app, "bob", "daisy")
            assert known.me() == 200
            node.kill()
            assert known.me() == 200 or time.monotonic() - asked > 25
            assert Login(app, "bob", "daisy").me() == 503
            assert known.post("/logout").status == 503
            assert again.me() in (401, 503)

            node.start()
            until(lambda: Login(app, "bob", "daisy").me() == 200)
            assert (phone.me(), known.me()) == (401, 200)
            assert app.call("DELETE", "/me", known.access).status == 200
            assert (bob.me(), Login(app, "bob", "daisy").me()) == (401, 401)

            if framework == "django":
                last = Login(app, password="rose")
                assert app.call("POST", "/verify", body={"token": last.refresh}).status == 200
                spent = copy(last)
                assert (last.renew(), last.post("/blacklist").status, spent.renew()) == (200, 200, 401)
                assert app.call("POST", "/verify", body={"token": last.refresh}).status == 401
                assert last.renew() == 401


class Session:
    """A client of the MCP server."""

    def __init__(self, app, token):
        self.app, self.token = app, token
        self.headers = {"Accept": "application/json, text/event-stream"}

    def send(self, method, **members):
        return self.app.call("POST", "/mcp", self.token, {"jsonrpc": "2.0", "method": method, **members}, self.headers)

    def begin(self):
        hello = {"protocolVersion": "2025-03-26", "capabilities": {}, "clientInfo": {"name": "test", "version": "1"}}
        answer = self.send("initialize", id=1, params=hello)
        if answer.status == 200:
            self.headers["Mcp-Session-Id"] = answer.headers["Mcp-Session-Id"]
            assert self.send("notifications/initialized").status == 202
        return answer.status

    def add(self):
        answer = self.send("tools/call", id=2, params={"name": "add", "arguments": {"a": 2, "b": 3}})
        if answer.status == 200:
            data = [line[5:] for line in answer.body.splitlines() if line.startswith(b"data: {")]
            assert json.loads(data[0])["result"]["content"][0]["text"] == "5"
        return answer.status


def test_mcp_server(tmp_path):
    node = Node(tmp_path)
    with patient(tmp_path, node.url, "uvicorn", "mcp_app:app", *UVICORN) as app:
        agent = Session(app, sign(aud="access"))
        assert agent.begin() == 503
        with node, Revokd(node.url, timeout=60) as admin:
            until(lambda: agent.begin() == 200)
            assert agent.add() == 200
            assert Session(app, sign("another secret", aud="access")).begin() == 401

            # A renewed token goes on with the session. The stream of the old one ends with its revocation.
            old, agent.token = agent.token, sign(aud="access")
            with app.open("GET", "/mcp", old, headers=agent.headers) as stream:
                assert (stream.status, agent.add()) == (200, 200)
                admin.revoke(old)
                stream.read()
            assert (Session(app, old).begin(), agent.add()) == (401, 200)

            # A changed password, of which this server hears by the header.
            kept = Session(app, sign(aud="access"))
            assert kept.begin() == 200
            agent.headers["Revokd-After"] = admin.logout_other_devices(kept.token).after
            assert (agent.add(), kept.add()) == (401, 200)
            kept.headers["Revokd-After"] = "x" * 3000
            assert kept.add() == 503

            node.kill()
            assert Session(app, sign(aud="access", sub="bob")).begin() == 503
