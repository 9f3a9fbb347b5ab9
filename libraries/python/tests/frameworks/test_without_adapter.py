"""The README's subclasses of SimpleJWT, in a project without revokd.django."""

from pathlib import Path

from rig import Node, patient, sign

HERE = Path(__file__).parent


def test_a_revoked_token_gets_401_and_an_outage_503(tmp_path):
    page = (HERE.parents[1] / "README.md").read_text()
    (tmp_path / "recipe.py").write_text(page.split("<!-- plain test -->\n```python\n")[1].partition("```")[0])
    command = "without_adapter", "runserver", "--noreload", "127.0.0.1:{port}"

    with (
        Node(tmp_path, secret=None, tls=True) as node,
        patient(tmp_path, node.url, *command, path=f"{tmp_path}:{HERE / 'project'}") as app,
    ):
        here, there, unseen = (app.call("POST", "/login").json() for _ in range(3))
        renewed = app.call("POST", "/refresh", body=here).json()
        assert app.call("GET", "/me", renewed["access"]).status == 200
        assert app.call("GET", "/me", sign("forged", token_type="access", user_id=1)).status == 401
        assert app.call("POST", "/refresh", body={"refresh": sign("forged", token_type="refresh")}).status == 401

        assert app.call("POST", "/logout", here["access"]).status == 200
        revoked = app.call("GET", "/me", renewed["access"])
        assert (revoked.status, revoked.headers["WWW-Authenticate"]) == (401, 'Bearer realm="api"')
        assert app.call("POST", "/refresh", body=renewed).status == 401
        assert app.call("GET", "/me", there["access"]).status == 200

        node.kill()
        assert app.call("GET", "/me", unseen["access"]).status == 503
        assert app.call("POST", "/refresh", body=there).status == 503
        assert app.call("POST", "/logout", there["access"]).status == 503
