"""The filter with a real node."""

import functools
import os
import threading

import flask
import flask_jwt_extended
import jwt
import pytest
from rig import SECRET, Node, sign, until

from revokd import Revokd, verified
from revokd.flask import JWTManager


def is_cleared(client, check):
    before = client.status().filter.cleared
    check()
    return client.status().filter.cleared == before + 1


def test_flask_clears_a_new_token_and_rejects_a_revoked_one(tmp_path):
    with Node(tmp_path, tls=True) as node, Revokd(node.url, timeout=60) as other:
        app = flask.Flask(__name__)
        app.config.update(JWT_SECRET_KEY=SECRET, REVOKD_URL=node.url, REVOKD_TIMEOUT=60, REVOKD_FILTER=True)
        client = JWTManager(app).revokd
        app.get("/")(flask_jwt_extended.jwt_required()(lambda: ""))

        def status(token):
            return app.test_client().get("/", headers={"Authorization": "Bearer " + token}).status_code

        with client:
            early, late = sign(), sign()
            other.revoke(early)
            until(lambda: is_cleared(client, lambda: status(sign())), "a cleared token")
            assert (status(sign()), status(early), status(late)) == (200, 401, 200)

            other.revoke(late)
            until(lambda: status(late) == 401, "the revocation")


def test_new_tokens_pass_in_both_forms_after_an_own_write_and_the_loss_of_the_node(node):
    def claims(token):
        return jwt.decode(token, SECRET, ["HS256"])

    with Revokd(node.url, filter=True, max_lag=300) as client:
        revoked = sign()
        client.revoke(sign())
        until(lambda: is_cleared(client, lambda: client.check(sign())), "a cleared token")
        until(lambda: is_cleared(client, lambda: client.check_claims(claims(sign()))), "cleared claims")
        client.revoke(revoked)
        node.kill()

        client._follower().process.outage.window = 0
        verdicts = [client.check(verified(sign())), client.check_claims(claims(sign())), client.check(revoked)]
        assert [verdict.kind for verdict in verdicts] == ["active", "active", "unknown"]


def test_by_default_a_busy_process_loads_the_filter_and_an_outage_admits_only_tokens_in_use(node):
    with Revokd(node.url) as client:
        for _ in range(255):
            client.allow(sign())
        assert client.status().filter is None
        until(lambda: client.allow(sign()) or client.status().filter, "the first page")
        used = until(lambda: is_cleared(client, functools.partial(client.allow, token := sign())) and token)
        node.kill()

        process = client._follower().process
        process.outage.window = 0
        until(lambda: not process.recalls(), "the end of the lease")
        assert [client.check(token).kind for token in (used, sign(), used)] == ["active", "unknown", "active"]


def test_a_watcher_does_not_rely_on_the_filter(node):
    with Revokd(node.url, filter=True, timeout=60) as client:
        until(lambda: is_cleared(client, lambda: client.check(sign())), "a cleared token")
        token, before, called = sign(), client.status(), threading.Event()
        client.on_revoked(token, called.set)
        until(lambda: client.status().remembered > before.remembered, "the watcher's call")
        assert client.status().filter.cleared == before.filter.cleared

        client.revoke(token)
        until(called.is_set, "the callback")


@pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")
def test_a_forked_worker_loads_a_filter_of_its_own(node):
    with Revokd(node.url, filter=True, timeout=60) as client:
        until(lambda: is_cleared(client, lambda: client.check(sign())), "a cleared token")
        if (child := os.fork()) == 0:
            right = False
            try:
                empty = client.status().filter.state == "loading"
                right = empty and until(lambda: is_cleared(client, lambda: client.check(sign())))
            finally:
                os._exit(not right)
        assert os.waitpid(child, 0)[1] == 0
