"""A node for tests of leases, in which no time counts."""

import json
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from rig import PATIENCE


class Granter(ThreadingHTTPServer):
    """A node whose leases never run out. So a write that a holder does not confirm fails its test."""

    def __init__(self):
        super().__init__(("127.0.0.1", 0), Handler)
        self.address = f"127.0.0.1:{self.server_port}"
        self.url = f"http://{self.address}"
        self.changes = threading.Condition()
        self.run = self.address
        self.revoked = []  # Their number is the position.
        self.holders = {}  # the position that each id has confirmed
        self.released = []
        self.polls = 0
        self.says = {}  # further members of its answers
        self.down = False
        self.gate = lambda: None  # is called before each answer

    def handle_error(self, *_):
        """Clients go away on purpose."""

    def write(self, token):
        self.revoked.append(token.rpartition(".")[0])
        position = len(self.revoked)
        self.changes.notify_all()
        assert self.changes.wait_for(lambda: all(seen >= position for seen in self.holders.values()), PATIENCE)
        return {"outcome": "OUTCOME_REVOKED", "receipt": {"after": "a"}}

    def sync(self, question, lease, release):
        position, own = question["position"], question["run"] == self.run
        grants = lease and own and lease not in self.released and "no_quorum" not in self.says
        first = grants and lease not in self.holders
        if grants:
            self.holders[lease] = position
        if release:
            self.released.append(release)
            self.holders.pop(release, None)
        self.polls += question["wait_ms"] > 0
        self.changes.notify_all()
        if own and not first:
            self.changes.wait_for(lambda: len(self.revoked) > position, min(question["wait_ms"] / 1000, 0.1))
        verdicts = ["revoked" if token["signed"] in self.revoked else "active" for token in question["tokens"]]
        return {
            "run": self.run,
            "position": len(self.revoked),
            "changed": [] if own and len(self.revoked) == position else [0],
            "fresh_ms": 300000,
            "holds": True,
            "answers": [{"verdict": verdict, "keep_ms": 300000, "slots": []} for verdict in verdicts],
            "lease_ms": 2500 if grants else 0,
            **self.says,
        }


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def do_POST(self):
        node, question = self.server, json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        node.gate()
        with node.changes:
            if self.path == "/v1/sync":
                answer = node.sync(question, self.headers["Revokd-Lease"], self.headers["Revokd-Release"])
            else:
                answer = node.write(question["token"])
        body, status = json.dumps(answer).encode(), 503 if node.down else 200
        self.wfile.write(b"HTTP/1.1 %d X\r\nContent-Length: %d\r\n\r\n%b" % (status, len(body), body))


def serve():
    with Granter() as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        yield server
        server.shutdown()
