"""Logins and renewals as the documentation of Flask-JWT-Extended writes them."""

import contextlib
import itertools
import uuid
from datetime import timedelta
from unittest import mock

import flask
import jwt
import pytest
from flask_jwt_extended import (
    create_access_token,
    create_refresh_token,
    decode_token,
    get_jti,
    get_jwt_identity,
    set_access_cookies,
    verify_jwt_in_request,
)
from rig import SECRET, Node, sign
from test_logouts import active

from revokd import Revokd, _logins
from revokd.flask import JWTManager


@pytest.fixture(scope="module")
def revokd(tmp_path_factory):
    with Node(tmp_path_factory.mktemp("node")) as node, Revokd(node.url, timeout=60) as client:
        yield client


class App(JWTManager):
    def __init__(self, revokd):
        self.app, self.user = flask.Flask(__name__), uuid.uuid4().hex
        self.app.config.update(JWT_SECRET_KEY=SECRET, TESTING=True)
        self.app.get("/")(lambda: {"result": self.view()})
        super().__init__(self.app, revokd=revokd)

    def get(self, view, token=None):
        self.view = lambda: [token and verify_jwt_in_request(verify_type=False), view()][1]
        return self.app.test_client().get("/", headers={"Authorization": f"Bearer {token}"})

    def run(self, view, token=None):
        """Returns what a view returns in a request, which has verified the token."""
        return self.get(view, token).json["result"]

    def access(self, **arguments):
        return create_access_token(self.user, **arguments)

    def refresh(self, **arguments):
        return create_refresh_token(self.user, **arguments)

    def pair(self):
        return self.access(), self.refresh()

    def log_out(self, token):
        self.run(lambda: self.logout().outcome, token)


@pytest.fixture
def app(revokd):
    return App(revokd)


def claim(token, name="sid"):
    return jwt.decode(token, options={"verify_signature": False}).get(name)


@pytest.mark.parametrize("shared_context", [False, True])
def test_a_logout_with_either_token_ends_both_and_no_other_login(app, shared_context):
    with app.app.app_context() if shared_context else contextlib.nullcontext():
        other = app.run(app.pair)
        for order, used in itertools.product(itertools.permutations([app.access, app.refresh]), (0, 1)):
            login = app.run(lambda order=order: [make() for make in order])
            assert active(app.revokd, *login) == [True, True]
            app.log_out(login[used])
            assert active(app.revokd, *login, *other) == [False, False, True, True]


def test_users_share_nothing_and_neither_do_tokens_outside_a_request(app):
    own = app.run(app.refresh)
    assert claim(own) != claim(app.run(lambda: create_access_token("bob"), own))
    assert len({*map(claim, app.run(lambda: [app.access(), create_access_token("bob")]))}) == 2
    with app.app.app_context():
        assert [*map(claim, app.pair())] == [None, None]


def test_a_renewal_keeps_the_session(app):
    access, refresh = app.run(app.pair)
    renewed = [
        app.run(app.access, refresh),
        app.run(lambda: app.access(expires_delta=timedelta(days=1)), refresh),
        *app.run(app.pair, refresh),
        app.run(lambda: decode_token(refresh) and app.access()),
        app.run(lambda: decode_token(access, allow_expired=True) and app.access()),
        app.run(app.access, access),
        app.run(lambda: app.logout_other_devices() and app.access(), refresh),
    ]
    assert active(app.revokd, *renewed) == [True] * 8
    app.log_out(refresh)
    assert active(app.revokd, *renewed) == [False] * 8


def test_a_new_pair_of_a_session_that_rotates_is_no_reuse(app):
    _, refresh = app.run(app.pair)
    for _ in range(3):
        _, refresh = app.run(app.rotate, refresh)
    _, refresh = app.run(app.pair, refresh)
    assert active(app.revokd, *app.run(app.rotate, refresh)) == [True, True]


def test_tokens_for_an_api_a_link_or_another_device_outlive_the_logout(app):
    def for_api():
        return app.access(additional_claims={"sid": uuid.uuid4().hex})

    for order in itertools.permutations([app.access, app.refresh, for_api]):
        made = dict(zip(order, app.run(lambda order=order: [make() for make in order]), strict=True))
        access = made[app.access]
        others = [app.run(lambda: app.access(expires_delta=timedelta(days=30)), access), app.run(app.refresh, access)]
        others += app.run(lambda: app.create_tokens(app.user), access)
        app.log_out(access)
        assert active(app.revokd, made[app.refresh], made[for_api], *others) == [False] + [True] * 5


@pytest.mark.parametrize("name", ["sid", "session_id"])
def test_a_session_claim_of_the_application_keeps_its_effect(app, name):
    given, loaded = uuid.uuid4().hex, uuid.uuid4().hex
    first = app.run(lambda: app.access(additional_claims={name: given}))
    app.additional_claims_loader(lambda _: {name: loaded})
    login = app.run(app.pair)
    for session in given, loaded:
        app.revokd.revoke_session(id=session)
    assert active(app.revokd, first, *login) == [False] * 3


def test_each_loader_runs_once_and_its_exception_is_raised(app):
    identity, claims = mock.Mock(return_value="7"), mock.Mock(return_value={"role": "a", "team": "a"})
    app.user_identity_loader(identity)
    app.additional_claims_loader(claims)
    token = app.run(lambda: app.access(additional_claims={"team": "b"}))
    assert [claim(token, name) for name in ("sub", "role", "team")] == ["7", "a", "b"]
    assert identity.call_args_list == claims.call_args_list == [mock.call(app.user)]
    claims.side_effect = LookupError
    with pytest.raises(LookupError):
        app.run(app.access)


@pytest.mark.parametrize("logout", ["logout", "logout_everywhere"])
def test_tokens_that_a_view_makes_after_a_logout_are_a_new_login(app, logout):
    old = app.run(app.pair)
    new = app.run(lambda: getattr(app, logout)() and app.pair(), old[1])
    assert active(app.revokd, *old, *new) == [False, False, True, True]
    assert claim(new[0]) == claim(new[1]) != claim(old[0])


def test_a_pair_behind_an_access_token_is_another_login(app):
    own = app.run(app.pair)
    for view in app.pair, lambda: (app.refresh(), app.access()):
        other = app.run(view, own[0])
        assert claim(other[0]) == claim(other[1]) != claim(own[0])
        app.run(lambda: app.change_password(save=dict).outcome, own[0])
        assert active(app.revokd, *own, *other) == [True, True, False, False]


@pytest.mark.parametrize("optional", [False, True])
def test_a_login_with_a_former_token_is_another_login_wherever_it_puts_its_tokens(app, optional):
    @app.app.get("/login")
    def login():
        verify_jwt_in_request(optional=optional)
        _, access, refresh = app.access(), app.access(fresh=True, additional_headers={"kid": "7"}), app.refresh()
        response = flask.jsonify(access=access, refresh=refresh, jti=get_jti(access))
        response.headers["Location"] = f"/#{access}"
        set_access_cookies(response, access)
        return response

    own, client = app.run(lambda: app.create_tokens(app.user, {"sid": 7 * app.user})), app.app.test_client()
    response = client.get("/login", headers={"Authorization": f"Bearer {own[0]}"})
    access, refresh = response.json["access"], response.json["refresh"]
    assert response.location == f"/#{access}"
    assert response.headers["Set-Cookie"].startswith(f"access_token_cookie={access};")
    assert (claim(access, "jti"), claim(access, "fresh")) == (response.json["jti"], True)
    assert (jwt.get_unverified_header(access)["kid"], response.content_length) == ("7", len(response.data))
    app.log_out(access)
    assert active(app.revokd, *own, access, refresh) == [True, True, False, False]


@pytest.mark.parametrize("status", [200, 401])
def test_a_login_with_a_former_token_may_leave_its_cookies_to_a_hook_or_refuse(app, status):
    @app.app.after_request
    def set_cookies(response):
        if "pair" in flask.g and status == 200:
            response.headers["Tokens"] = " ".join(flask.g.pair)
        return response

    @app.app.get("/login")
    def login():
        verify_jwt_in_request(optional=True)
        flask.g.pair = app.pair()
        return {}, status

    own = app.run(app.pair)[0]
    response = app.app.test_client().get("/login", headers={"Authorization": f"Bearer {own}"})
    sids = {*map(claim, response.headers.get("Tokens", "").split())}
    assert (response.status_code, len(sids), claim(own) in sids) == (status, status == 200, False)


def test_an_access_token_stays_with_the_caller_beside_a_whole_pair_for_another_device(app):
    own = app.run(app.pair)[0]
    prolonged, refresh, access = app.run(lambda: [app.access(), app.refresh(), app.access()], own)
    assert claim(own) == claim(prolonged) != claim(refresh) == claim(access)


def test_an_access_token_joins_the_caller_whatever_the_view_calls(app):
    def view():
        mock.Mock().session.refresh(app.user)
        mock.Mock().logout()
        return app.access()

    own = app.run(app.pair)[0]
    assert claim(app.run(view, own)) == claim(own)


def test_a_pair_whose_access_token_cannot_be_moved_fails_with_advice(app):
    with pytest.raises(RuntimeError, match="make its refresh token before it"):
        app.run(lambda: [token[::-1] for token in app.pair()], app.run(app.pair)[0])


def test_a_login_joins_no_revoked_token_that_the_route_lets_pass(app):
    def login():
        verify_jwt_in_request(verify_type=False, skip_revocation_check=True)
        return {"new": app.pair() if "pair" in flask.request.args else [app.access()]}

    app.app.get("/login")(login)
    old = app.run(app.pair)
    app.log_out(old[0])
    for path in "/login", "/login?pair":
        new = app.app.test_client().get(path, headers={"Authorization": f"Bearer {old[0]}"}).json["new"]
        assert all(active(app.revokd, *new))


@pytest.mark.parametrize("claims", [None, {"sid": "the-session-of-the-application"}])
def test_a_route_that_skips_the_check_renews_no_revoked_refresh_token(app, claims):
    def renew():
        verify_jwt_in_request(refresh=True, skip_revocation_check=True)
        return {"access": app.access(additional_claims=claims)}

    app.app.get("/renew")(renew)
    headers = {"Authorization": f"Bearer {app.run(lambda: app.refresh(additional_claims=claims))}"}
    assert app.app.test_client().get("/renew", headers=headers).status_code == 200
    app.revokd.logout_user(app.user)
    assert app.app.test_client().get("/renew", headers=headers).status_code == 401


@pytest.mark.parametrize("logout", ["logout", "logout_everywhere"])
def test_an_access_token_before_a_logout_fails_with_advice(app, logout):
    with pytest.raises(RuntimeError, match="before you make it"):
        app.run(lambda: [app.access(), getattr(app, logout)()][0], app.run(app.access))


def test_a_login_may_end_the_former_one_after_it_has_made_its_pair(app):
    old = app.run(app.pair)
    new = app.run(lambda: [app.pair(), app.logout()][0], old[0])
    assert active(app.revokd, *old, *new) == [False, False, True, True]


def test_a_hook_prolongs_the_caller_and_not_what_the_view_has_made_for_others(app):
    @app.app.after_request
    def prolong(response):
        response.headers["New"] = app.access()
        return response

    @app.app.get("/login")
    def login():
        verify_jwt_in_request()
        access, refresh = app.pair()
        set_access_cookies(response := flask.jsonify(refresh), access)
        return response

    own = app.run(app.pair)[0]
    for view in app.pair, lambda: app.access(expires_delta=timedelta(days=30)):
        assert claim(app.get(view, own).headers["New"]) == claim(own)
    response = app.app.test_client().get("/login", headers={"Authorization": f"Bearer {own}"})
    assert claim(response.headers["New"]) == claim(response.json) != claim(own)


def test_an_access_token_that_joins_no_login_causes_a_warning(app, caplog):
    _logins._warn.cache_clear()
    for token in app.run(app.pair):
        app.run(app.access, token)
    assert "joins no login" not in caplog.text
    app.run(app.access)
    assert "joins no login" in caplog.text


def test_a_rotation_by_a_later_logout_fails_with_advice(app):
    with pytest.raises(RuntimeError, match=r"jwt\.rotate"):
        app.run(lambda: [app.pair(), app.logout()][0], app.run(app.refresh))


@pytest.mark.parametrize(("call", "stays"), [("logout", 0), ("logout_everywhere", 0), ("logout_other_devices", 1)])
def test_the_implicit_refresh_keeps_the_session_and_undoes_no_logout(app, call, stays):
    @app.app.after_request
    def refresh_expiring_jwts(response):
        with contextlib.suppress(RuntimeError):
            set_access_cookies(response, create_access_token(get_jwt_identity()))
        return response

    def cookie(view):
        return app.get(view, first).headers["Set-Cookie"].partition("=")[2].partition(";")[0]

    first = app.run(lambda: app.access(expires_delta=timedelta(days=7)))
    earlier, later = cookie(dict), cookie(lambda: getattr(app, call)().outcome)
    assert active(app.revokd, first, earlier, later) == [stays] * 3


def test_the_password_calls_save_between_two_logouts(app):
    app.user_identity_loader(str.upper)
    own, other, between = app.run(app.pair), app.run(app.pair), []

    def save():
        between.append(sign(sub=app.user.upper()))

    app.run(lambda: app.change_password(save=save).outcome, own[0])
    assert active(app.revokd, *own, *other, *between) == [True, True, False, False, False]
    app.reset_password(app.user, save=save)
    assert active(app.revokd, *own, between[1], *app.run(app.pair)) == [False, False, False, True, True]


def behind_both(app, access, refresh, order, call, **options):
    app.app.config.update(JWT_TOKEN_LOCATION="cookies", JWT_COOKIE_CSRF_PROTECT=False)
    cookies = f"access_token_cookie={access}; refresh_token_cookie={refresh}"
    with app.app.test_request_context(headers={"Cookie": cookies}):
        for is_refresh in order:
            verify_jwt_in_request(refresh=is_refresh, **options)
        call()


@pytest.mark.parametrize("skip", [False, True])
@pytest.mark.parametrize("order", [(False, True), (True, False)])
def test_a_route_that_verifies_both_tokens_logs_out_both(app, order, skip):
    for passed in False, True:
        both = sign(sub=app.user), sign(sub=app.user, type="refresh")
        refresh = both[1] if passed else None
        behind_both(app, *both, order, lambda refresh=refresh: app.logout(refresh), skip_revocation_check=skip)
        assert active(app.revokd, *both) == [False, False]


def test_a_route_that_verifies_both_tokens_keeps_both_in_a_password_change(app):
    both = sign(sub=app.user), sign(sub=app.user, type="refresh")
    behind_both(app, *both, (False, True), lambda: app.change_password(save=dict))
    assert active(app.revokd, *both) == [True, True]


@pytest.mark.parametrize("other", [{"sub": "gateway"}, {"iss": "gateway"}])
def test_a_logout_behind_the_tokens_of_two_users_fails_with_advice(app, other):
    both = sign(**{"sub": app.user, **other}), sign(sub=app.user, type="refresh")
    with pytest.raises(RuntimeError, match=r"jwt\.revokd\.logout"):
        behind_both(app, *both, (False, True), app.logout)
