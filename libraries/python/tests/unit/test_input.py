"""Settings, arguments and answers, as they may be spelled or broken."""

import base64
from datetime import datetime
from pathlib import Path

import pytest

from revokd import Refused, Revokd, Verdict, _url
from revokd._http import Response

TOKEN = "rvk_0123456789abcdef0123456789"
CERTIFICATE = b"\x30\x82\x00\x03\xfb\xff\xfe"
CA = base64.urlsafe_b64encode(CERTIFICATE).decode().rstrip("=")


def test_url():
    url = _url.parse(f' "HTTPS://shop:{TOKEN}%2B@a.example,[::1]:80,a.example:7950/?ca={CA},{CA}"\r\n')
    assert [str(address) for address in url.addresses] == ["a.example:7950", "[::1]:80"]
    assert (url.tls, url.token, url.authorities) == (True, TOKEN + "+", CERTIFICATE * 2)
    assert TOKEN not in repr(url)


@pytest.mark.parametrize(
    ("text", "words"),
    [
        ("127.0.0.1:7950", "must begin with"),
        (f"https://{TOKEN}", "address 1"),
        (f"https://shop:{TOKEN}", "address 1"),
        (f"https://{TOKEN}@a,b:0", "address 2"),
        (f"https://{TOKEN}@a..b", "address 1"),
        (f"https://{TOKEN}@a/path", "address 1"),
        (f"https://{TOKEN}%0D%0A@a", "the token"),
        (f"https://{TOKEN}@a\n,b", "one line"),
        (f"http://{TOKEN}@a.example", "only with TLS"),
        (f"https://{TOKEN}@a?ca={CA[:-2]}", "cut off"),
        (f"https://{TOKEN}@a?ca={CA}&x=1", "only parameter"),
        (f"http://a?ca={CA}", "takes no ca"),
        ("http://" + "a," * 64 + "a", "1 to 64"),
        ("", "missing"),
    ],
)
def test_a_bad_url_is_refused_without_its_secret(text, words):
    with pytest.raises(ValueError, match=words) as error:
        Revokd(text)
    assert TOKEN not in str(error.value)


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_url_from_the_environment(encoding, tmp_path, monkeypatch):
    (tmp_path / "url").write_bytes("http://127.0.0.1:1\r\n".encode(encoding))
    monkeypatch.setenv("REVOKD_URL", "")
    monkeypatch.setenv("REVOKD_URL_FILE", f"'{tmp_path / 'url'}'")
    assert _url.find(None, None).addresses[0].port == 1
    monkeypatch.setenv("REVOKD_URL", "http://127.0.0.1:2")
    with pytest.raises(ValueError, match="only one"):
        Revokd()


@pytest.mark.parametrize(
    "setting", [{"max_lag": 2500}, {"outage_grace": -1}, {"timeout": 0}, {"max_lag": float("nan")}]
)
def test_a_setting_out_of_range_is_refused(setting):
    with pytest.raises(ValueError, match=f"{next(iter(setting))}: out of range"):
        Revokd("http://127.0.0.1:1", **setting)


def test_an_unknown_setting_is_refused_by_its_name():
    with pytest.raises(TypeError, match="'grace'"):
        Revokd("http://127.0.0.1:1", grace=60)


@pytest.mark.parametrize("grace", [0.9, 400 * 86400 + 1, float("inf"), float("nan")])
def test_a_grace_period_out_of_range_is_refused(grace):
    with Revokd("http://127.0.0.1:1", follow=False) as client, pytest.raises(ValueError, match="1 second to 400 days"):
        client.rotate("a.b.c", grace=grace)


@pytest.mark.parametrize(
    ("write", "error"),
    [
        (lambda client: client.logout(None), Refused),
        (lambda client: client.logout_everywhere(""), Refused),
        (lambda client: client.logout_other_devices("a.b.c", 7), Refused),
        (lambda client: client.logout_user(""), ValueError),
        (lambda client: client.logout_user(1e21), TypeError),
        (lambda client: client.revoke(None), Refused),
        (lambda client: client.revoke("a.b.c", ""), Refused),
        (lambda client: client.revoke_user(None), TypeError),
        (lambda client: client.revoke_user(True), TypeError),
        (lambda client: client.revoke_user(object()), TypeError),
        (lambda client: client.revoke_session("a.b.c", id=1), TypeError),
        (lambda client: client.block(), TypeError),
        (lambda client: client.block(user=None, tenant="t"), TypeError),
        (lambda client: client.block(user="", tenant="t"), ValueError),
        (lambda client: client.block(usr="ann", tenant="t"), TypeError),
        (lambda client: client.block(user="ann", until=datetime(2100, 1, 1)), ValueError),
    ],
)
def test_a_write_that_could_mean_something_else_is_not_sent(write, error, fake):
    with pytest.raises(error):
        write(Revokd(fake.url))
    assert not fake.requests


def test_what_cannot_be_sent_exactly_is_unknown(fake):
    client = Revokd(fake.url, follow=False)
    for token in "opaque-secret", "a.b", "a.b.c.d.e", "a.\ud800.c", "", "a." + "b" * 70000 + ".c":
        assert client.check(token).cause == "malformed"
    for value in float(2**53 + 1), 1e22, float("nan"), datetime.now():
        assert client.check_claims({"sub": value}).cause == "claim"
    assert not fake.requests


def test_a_verdict_is_no_boolean():
    with pytest.raises(TypeError):
        bool(Verdict("revoked"))


@pytest.mark.parametrize("size", [1, 7, 1000])
@pytest.mark.parametrize(
    ("text", "reusable"),
    [
        (b"HTTP/1.1 200 OK\r\ncontent-LENGTH:5\r\n\r\nhello", True),
        (b"HTTP/1.1 200 OK\r\nDate: now\r\nContent-Length: 5\r\nX-Request-Id: 1\r\n\r\nhello", True),
        (b"HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 200\r\nContent-Length: 5\r\n\r\nhello", True),
        (b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2;a\r\nhe\r\n3\r\nllo\r\n0\r\nA: b\r\n\r\n", True),
        (b"HTTP/1.1 200 OK\r\nConnection: Close\r\nContent-Length: 5\r\n\r\nhello", False),
        (b"HTTP/1.0 200 OK\r\n\r\nhello", False),
    ],
)
def test_an_answer_may_come_in_any_pieces(text, reusable, size):
    response = Response()
    pieces = [text[start : start + size] for start in range(0, len(text), size)]
    assert any(response.feed(piece) for piece in [*pieces, b""])
    assert (response.status, response.body, response.reusable) == (200, b"hello", reusable)


@pytest.mark.parametrize(
    "text",
    [
        b"-ERR unknown command\r\n",
        b"\r\n\r\n",
        b"HTTP/1.1 200 OK\r\nContent-Length: -1\r\n\r\n",
        b"HTTP/1.1 200 OK\r\nContent-Length: 6\r\n\r\nhello",
        b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n5\r\nhello\r\n",
        b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n-5\r\n",
        pytest.param(b"HTTP/1.0 200 OK\r\n\r\n" + b" " * (5 << 20), id="large"),
    ],
)
def test_a_broken_answer_is_an_error(text):
    response = Response()
    with pytest.raises(ConnectionError):
        response.feed(text) or response.feed(b"")


@pytest.mark.parametrize("name", ["hunter2", "~hunter2", "hunter2" * 99, Path("https://app:hunter2@a")])
def test_secret_in_place_of_its_file_is_not_repeated(name):
    with pytest.raises(ValueError, match="url_file: cannot read the file") as raised:
        Revokd(url_file=name)
    assert "hunter2" not in str(raised.value)
