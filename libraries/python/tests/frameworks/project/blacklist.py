"""The app token_blacklist."""

import itertools
import textwrap
import time
from datetime import timedelta
from functools import partial
from pathlib import Path
from unittest import mock

import time_machine
from asgiref.sync import async_to_sync
from django.contrib import admin
from django.core.exceptions import ImproperlyConfigured
from rest_framework_simplejwt import serializers, tokens
from rest_framework_simplejwt.exceptions import TokenError
from rest_framework_simplejwt.token_blacklist.models import BlacklistedToken, OutstandingToken
from suite import Browser, WithUser, active, in_request

from revokd import Unavailable, simplejwt
from revokd.testing import FakeNode

rows = BlacklistedToken.objects


def in_admin(token):
    page = admin.ModelAdmin(BlacklistedToken, admin.AdminSite())
    form = page.get_form(None)({"token": token.pk})
    page.save_model(None, page.save_form(None, form, False), form, False)


WAYS = {
    "save": lambda token: BlacklistedToken(token_id=str(token.pk)).save(),
    "create": lambda token: rows.create(token=token),
    "acreate": lambda token: async_to_sync(rows.all().acreate)(token=token),
    "get_or_create": lambda token: rows.get_or_create(token=token),
    "update_or_create": lambda token: rows.update_or_create(token=token),
    "bulk_create": lambda token: rows.bulk_create(iter([BlacklistedToken(token_id=token.pk)]), ignore_conflicts=True),
    "abulk_create": lambda token: async_to_sync(rows.all().abulk_create)([BlacklistedToken(token=token)]),
    "admin": in_admin,
}


def outstanding(token):
    return OutstandingToken.objects.get(jti=token["jti"])


def blacklist_after_rotation(value):
    return mock.patch.object(serializers.api_settings, "BLACKLIST_AFTER_ROTATION", value)


class Rows(WithUser):
    def test_a_row_ends_its_session_however_it_is_made(self):
        other = Browser(self.user)
        for name, make in WAYS.items():
            with self.subTest(name):
                browser, token = Browser(self.user), OutstandingToken.objects.latest("id")
                with blacklist_after_rotation(False):  # Otherwise the row exists already.
                    self.assertEqual(browser.renew(), 200)
                make(token)
                self.assertTrue(rows.filter(token=token).exists())
                self.assertEqual((browser.me(), browser.renew(), other.me()), (401, 401, 200))

    def test_an_outage_leaves_no_row_that_a_retry_would_skip(self):
        token = outstanding(tokens.RefreshToken.for_user(self.user))
        with FakeNode() as node, node.outage():
            for make in WAYS.values():
                self.assertRaises(Unavailable, make, token)
        self.assertFalse(rows.exists())

    def test_a_row_without_a_session_or_a_valid_token_revokes_its_jti(self):
        for stored in str, lambda _: "", lambda token: str(token).rpartition(".")[0] + ".AAAA":
            refresh = tokens.RefreshToken.for_user(self.user)
            del refresh["sid"]
            OutstandingToken.objects.filter(jti=refresh["jti"]).update(token=stored(refresh))
            rows.create(token=outstanding(refresh))
            self.assertEqual(active(refresh), [False])

    def test_an_expired_row_ends_the_session_that_has_outlived_it(self):
        with mock.patch.object(tokens.RefreshToken, "lifetime", timedelta(days=-1)):
            refresh = tokens.RefreshToken.for_user(self.user)
        rows.create(token=outstanding(refresh))
        self.assertEqual(active(refresh.access_token), [False])

    def test_a_row_reads_no_token_that_is_loaded(self):
        token = outstanding(tokens.RefreshToken.for_user(self.user))
        with self.assertNumQueries(1):
            rows.create(token=token)

    def test_a_request_ends_each_session_once(self):
        browser, client = Browser(self.user), simplejwt.client()
        self.assertEqual([browser.renew() for _ in range(3)], [200] * 3)
        with mock.patch.object(client, "_write", wraps=client._write) as write:
            in_request(lambda: [rows.get_or_create(token=token) for token in OutstandingToken.objects.all()])
        self.assertEqual((write.call_count, browser.me()), (1, 401))

    def test_the_rows_of_other_devices_leave_the_session_of_the_caller(self):
        def others(make):
            mine = tokens.RefreshToken(laptop.cookies["refresh"].value)
            for token in OutstandingToken.objects.exclude(jti=mine["jti"]):
                make(token)

        for name, setting in itertools.product(("get_or_create", "update_or_create", "bulk_create"), (True, False)):
            with self.subTest(name, setting=setting), blacklist_after_rotation(setting):
                OutstandingToken.objects.all().delete()
                laptop, phone = Browser(self.user), Browser(self.user)
                self.assertEqual([laptop.renew(), laptop.renew(), phone.renew()], [200] * 3)
                in_request(partial(others, WAYS[name]))
                self.assertEqual([laptop.me(), laptop.renew(), phone.me(), phone.renew()], [200, 200, 401, 401])

    def test_all_rows_end_the_session_of_the_caller_too(self):
        def everywhere():
            tokens.AccessToken(browser.cookies["access"].value)
            for token in OutstandingToken.objects.filter(user=self.user, blacklistedtoken=None):
                rows.create(token=token)

        browser = Browser(self.user)
        self.assertEqual([browser.renew(), browser.renew()], [200, 200])
        in_request(everywhere)
        self.assertEqual((browser.me(), browser.renew()), (401, 401))

    def test_only_the_renewal_takes_a_spent_token_in_its_grace_period(self):
        spent, renew = str(tokens.RefreshToken.for_user(self.user)), serializers.TokenRefreshSerializer().validate
        tabs = [renew({"refresh": spent})["access"] for _ in range(2)]
        self.assertEqual(active(*tabs), [True, True])
        self.assertRaisesRegex(TokenError, "blacklisted", tokens.RefreshToken, spent)

    def test_the_refresh_view_of_the_guide_rotates_and_leaves_both_rows(self):
        page = (Path(__file__).parents[5] / "docs/guide/python.md").read_text()
        body = page.split("<!-- renewal test -->\n```python\n")[1].partition("```")[0]
        names, spent = {"simplejwt": simplejwt, "Response": dict}, str(tokens.RefreshToken.for_user(self.user))
        exec("def view(request):\n" + textwrap.indent(body, "    "), names)

        answer = in_request(lambda: names["view"](mock.Mock(data={"refresh": spent})))
        self.assertEqual(active(*answer.values()), [True, True])
        self.assertRaisesRegex(TokenError, "blacklisted", tokens.RefreshToken, spent)
        self.assertEqual(OutstandingToken.objects.get(blacklistedtoken=None).token, answer["refresh"])

    def test_a_reuse_after_the_grace_period_ends_the_session(self):
        with FakeNode(), time_machine.travel(time.time()) as clock:
            owner = Browser(self.user)
            thief = owner.stolen()
            self.assertEqual(thief.renew(), 200)
            clock.shift(60)
            self.assertEqual((owner.renew(), thief.me(), thief.renew()), (401, 401, 401))

    def test_a_logout_with_a_spent_token_is_refused_but_ends_its_session(self):
        owner = Browser(self.user)
        thief = owner.stolen()
        self.assertEqual(thief.renew(), 200)
        del owner.cookies["access"]
        self.assertEqual((owner.post("/logout/").status_code, thief.me(), thief.renew()), (401, 401, 401))

    def test_the_row_of_a_token_that_the_request_has_rotated_is_no_logout(self):
        def renew(kind, refresh):
            renewed = kind(str(refresh))
            if kind is tokens.RefreshToken:
                renewed.set_jti()
            rows.create(token=outstanding(refresh))
            return renewed.access_token

        for kind in simplejwt.RenewedToken, tokens.RefreshToken:
            refresh = tokens.RefreshToken.for_user(self.user)
            self.assertEqual(active(in_request(partial(renew, kind, refresh))), [True])

    def test_a_rotation_after_the_row_is_refused_with_advice(self):
        refresh = tokens.RefreshToken.for_user(self.user)
        with self.assertRaisesRegex(ImproperlyConfigured, "RenewedToken"):
            in_request(lambda: (rows.create(token=outstanding(refresh)), refresh.set_jti()))

    def test_blacklist_ends_a_sliding_token_with_its_renewals(self):
        first, other = (tokens.SlidingToken.for_user(self.user) for _ in range(2))
        renewed = serializers.TokenRefreshSlidingSerializer().validate({"token": str(first)})["token"]
        for _ in range(2):
            first.blacklist()
        self.assertEqual(active(first, renewed, other), [False, False, True])
