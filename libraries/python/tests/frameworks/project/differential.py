"""Prints what each verifier answers to each kind of token. test_django.py runs it with and without revokd.django."""

# ruff: noqa: E402

import itertools
import json
import time
import uuid
from datetime import timedelta
from unittest import mock

import django

django.setup()
with mock.patch("django.apps.apps.is_installed"):  # The module verifiers imports it, also in the run without the app.
    __import__("revokd.simplejwt")

import jwt
from django.conf import settings
from django.contrib.auth.models import User
from django.core.management import call_command
from django.utils import timezone
from rest_framework_simplejwt import serializers
from rest_framework_simplejwt.token_blacklist.models import BlacklistedToken, OutstandingToken
from verifiers import ACCESS, REFRESH, SLIDING, VERIFIERS

from revokd import Revokd

KINDS = ACCESS, REFRESH, SLIDING


def expired(token):
    token.set_exp(lifetime=timedelta(minutes=-1))
    return str(token)


def spent(token):
    if isinstance(token, REFRESH):
        serializers.TokenRefreshSerializer().validate({"refresh": str(token)})
    return str(token)


def blacklisted_by_sql(token):
    row, _ = OutstandingToken.objects.get_or_create(jti=token["jti"], defaults={"expires_at": timezone.now()})
    BlacklistedToken(token=row, blacklisted_at=timezone.now()).save_base(raw=True)
    return str(token)


def signed(token, key=settings.SECRET_KEY, **claims):
    return jwt.encode({**token.payload, **claims}, key, "HS256")


VALID = {  # Each verifier gets its own token, which it may spend.
    "good": str,
    "blacklisted by SQL": blacklisted_by_sql,
    "revoked": lambda token: signed(token, sid="ended"),
}
INVALID = {
    "expired": expired,
    "forged": lambda token: signed(token, uuid.uuid4().hex),
    "foreign": lambda token: signed(token, token_type="invitation", iss="https://another.example"),
}


def answer(verify, text):
    try:
        verify(text)
    except Exception as error:
        return f"{type(error).__name__}: {error}"
    return "accepted"


settings.REVOKD.update(rotation_grace=1)
call_command("migrate", verbosity=0)
user = User.objects.create_user("ann")
Revokd(timeout=60).revoke_session(id="ended")
ways = [
    (f"row {row}, {kind.token_type}", verify, kind)
    for (row, (verify, *_)), kind in itertools.product(enumerate(VERIFIERS), KINDS)
]

rotated = {name: spent(kind.for_user(user)) for name, _, kind in ways}
grace_ends = time.monotonic() + 1
answers = {
    state: {name: answer(verify, make(kind.for_user(user))) for name, verify, kind in ways}
    for state, make in VALID.items()
}
for state, make in INVALID.items():
    texts = {kind: make(kind.for_user(user)) for kind in KINDS}
    answers[state] = {name: answer(verify, texts[kind]) for name, verify, kind in ways}
time.sleep(max(0, grace_ends - time.monotonic()))  # Within the grace period, a second tab may renew.
answers["spent"] = {name: answer(verify, rotated[name]) for name, verify, _ in ways}
print(json.dumps(answers))
