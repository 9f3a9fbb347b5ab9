"""What the conformance suite cannot arrange for a single node: names, and the log."""

import asyncio
import socket

import pytest
from rig import PATIENCE

from revokd import Revokd


@pytest.mark.parametrize("style", ["threads", "asyncio"])
@pytest.mark.parametrize(
    ("code", "kind"), [(socket.EAI_NONAME, "active"), (socket.EAI_AGAIN, "unknown"), (None, "active")]
)
def test_a_single_node_counts_if_the_name_of_its_peer_leads_nowhere(fake, monkeypatch, caplog, style, code, kind):
    resolve = socket.getaddrinfo

    def getaddrinfo(host, *args, **kwargs):
        if host != "peer.test":
            return resolve(host, *args, **kwargs)
        if code:
            raise socket.gaierror(code, "no address")
        return [(socket.AF_INET, socket.SOCK_STREAM, 0, "", address) for address in closed]

    with socket.create_server(("127.0.0.1", 0)) as one, socket.create_server(("127.0.0.1", 0)) as other:
        closed = [one.getsockname(), other.getsockname()]
    monkeypatch.setattr(socket, "getaddrinfo", getaddrinfo)
    fake.alone = True
    with Revokd(fake.url + ",peer.test", follow=False, timeout=PATIENCE) as client:
        client._follower().process.outage.window = 0
        verdict = client.check("a.b.c") if style == "threads" else asyncio.run(client.aio.check("a.b.c"))
    assert verdict.kind == kind
    assert f"127.0.0.1:{fake.server_port}: status 421: alone" in caplog.messages
