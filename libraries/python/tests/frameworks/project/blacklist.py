"""The app token_blacklist."""

import contextlib
import itertools
import textwrap
import time
from datetime import timedelta
from functools import partial
from pathlib import Path
from unittest import mock

import time_machine
from asgiref.sync import async_to_sync
from django.conf import settings
from django.contrib import admin
from django.core.exceptions import ImproperlyConfigured
from django.core.management import call_command
from django.test import RequestFactory, override_settings
from django.utils import timezone
from rest_framework_simplejwt import serializers, tokens, views
from rest_framework_simplejwt.exceptions import TokenError
from rest_framework_simplejwt.token_blacklist.models import BlacklistedToken, OutstandingToken
from suite import Browser, WithUser, active, in_request

from revokd import Unavailable, Unknown, simplejwt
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


def blacklist_rows(make, chosen, *verified):
    """Is a view that verifies tokens, each a class and a text, and then blacklists rows."""

    def view():
        for kind, text in verified:
            kind(text)
        make(list(chosen))

    in_request(view)


def one_by_one(chosen):
    for token in chosen:
        rows.get_or_create(token=token)


def in_bulk(chosen):
    rows.bulk_create([BlacklistedToken(token=token) for token in chosen], ignore_conflicts=True)


def access_of(browser):
    return tokens.AccessToken, browser.cookies["access"].value


def refresh_of(browser):
    return tokens.RefreshToken, browser.cookies["refresh"].value


def row_of(browser):
    return outstanding(tokens.UntypedToken(browser.cookies["refresh"].value, verify=False))


class OwnSession(WithUser):
    """The rows that a view blacklists include some of the caller's session."""

    def each_way(self):
        for make, setting in itertools.product((one_by_one, in_bulk), (True, False)):
            OutstandingToken.objects.all().delete()
            with blacklist_after_rotation(setting):
                yield make, f"{make.__name__}, BLACKLIST_AFTER_ROTATION={setting}"

    def two_tabs(self):
        tab = Browser(self.user)
        twin = tab.stolen()
        self.assertEqual([twin.renew(), tab.renew()], [200, 200])
        return tab, twin

    def renewed_older_login(self):
        with mock.patch.object(simplejwt, "_begin_session"):
            browser = Browser(self.user)
        self.assertEqual(browser.renew(), 200)
        return browser

    def test_the_row_of_another_tab_revokes_only_its_token(self):
        for make, way in self.each_way():
            (tab, twin), phone = self.two_tabs(), Browser(self.user)
            blacklist_rows(make, OutstandingToken.objects.exclude(pk=row_of(tab).pk), access_of(tab), refresh_of(tab))
            self.assertEqual(active(refresh_of(twin)[1]), [False], way)
            self.assertEqual([twin.renew(), phone.me(), tab.me(), tab.renew()], [401, 401, 200, 200], way)

    def test_the_first_row_of_a_login_without_a_session_leaves_its_successor_to_the_caller(self):
        for (make, way), seconds in zip(self.each_way(), (0, 60, 60, 0), strict=True):
            with FakeNode(), time_machine.travel(time.time()) as clock:
                laptop, phone = self.renewed_older_login(), self.renewed_older_login()
                clock.shift(seconds)
                blacklist_rows(make, OutstandingToken.objects.exclude(pk=row_of(laptop).pk), access_of(laptop))
                self.assertEqual([laptop.me(), laptop.renew(), phone.me(), phone.renew()], [200, 200, 401, 401], way)

    def test_the_node_derives_the_same_session_for_a_login_without_one(self):
        laptop = self.renewed_older_login()
        blacklist_rows(in_bulk, OutstandingToken.objects.exclude(pk=row_of(laptop).pk), access_of(laptop))
        self.assertEqual([laptop.me(), laptop.renew()], [200, 200])

    def test_all_rows_end_it_in_any_order(self):
        logins = (lambda: self.two_tabs()[0], self.renewed_older_login)
        for log_in, order, shown in itertools.product(logins, ("id", "-id"), (access_of, refresh_of)):
            for make, way in self.each_way():
                browser = log_in()
                blacklist_rows(make, OutstandingToken.objects.order_by(order), shown(browser))
                self.assertEqual([browser.me(), browser.renew()], [401, 401], (way, order, shown))

    def test_all_rows_end_it_if_the_callers_token_has_none(self):
        for shown, make in itertools.product((access_of, refresh_of), (one_by_one, in_bulk)):
            for twins in 0, 1:
                with blacklist_after_rotation(False):
                    browser = Browser(self.user)
                    self.assertEqual([browser.stolen().renew() for _ in range(twins)], [200] * twins)
                    self.assertEqual(browser.renew(), 200)
                row_of(browser).delete()  # Before 5.5, SimpleJWT itself stores none at a renewal.
                blacklist_rows(make, OutstandingToken.objects.all(), shown(browser))
                self.assertEqual([browser.me(), browser.renew()], [401, 401], (shown, make, twins))

    def test_the_callers_own_row_ends_it_although_that_of_another_tab_stays(self):
        for shown, make in itertools.product((access_of, refresh_of), (one_by_one, in_bulk)):
            tab, twin = self.two_tabs()
            blacklist_rows(make, [row_of(tab)], shown(tab))
            self.assertEqual([tab.me(), twin.me(), twin.renew()], [401] * 3, (shown, make))

    def test_the_row_of_a_thief_who_has_renewed_the_other_tabs_token_ends_it(self):
        tab, thief = self.two_tabs()
        self.assertEqual(thief.renew(), 200)
        blacklist_rows(in_bulk, OutstandingToken.objects.exclude(pk=row_of(tab).pk), refresh_of(tab))
        self.assertEqual([thief.me(), thief.renew()], [401, 401])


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

    def test_a_second_tab_ends_no_session_while_the_nodes_have_no_majority(self):
        class Tidy(serializers.TokenRefreshSerializer):
            def validate(self, attrs):
                token = tokens.RefreshToken(attrs["refresh"])
                if token.get("closed"):
                    token.blacklist()
                return super().validate(attrs)

        def renew():
            view = simplejwt.Middleware(views.TokenRefreshView.as_view(serializer_class=Tidy))
            return view(RequestFactory().post("/", {"refresh": shared}))

        shared = str(tokens.RefreshToken.for_user(self.user))
        first = renew().data
        with mock.patch.object(simplejwt.client(), "rotate", side_effect=Unknown("no majority", "unanswered")):
            self.assertEqual(renew().status_code, 503)
        self.assertEqual((active(*first.values()), renew().status_code), ([True, True], 200))

    def test_check_blacklist_refuses_an_expired_token_whose_revocation_may_have_been_evicted(self):
        token = tokens.RefreshToken.for_user(self.user)
        token.payload.update(iat=token["iat"] - 7200, exp=token["iat"] - 3600)
        tokens.RefreshToken(str(token), verify=False).check_blacklist()
        del token["sid"]
        self.assertRaisesRegex(TokenError, "expired", tokens.RefreshToken(str(token), verify=False).check_blacklist)

    def test_the_refresh_view_of_the_guide_rotates_and_leaves_both_rows(self):
        page = (Path(__file__).parents[3] / "README.md").read_text()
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


class LongGrace(WithUser):
    """The grace period is as long as a refresh token lives, and the browser has lost the response of a renewal."""

    def setUp(self):
        super().setUp()
        month = timedelta(days=30)
        stack = contextlib.ExitStack()
        self.addCleanup(stack.close)
        stack.enter_context(override_settings(REVOKD={**settings.REVOKD, "rotation_grace": month.total_seconds()}))
        stack.enter_context(mock.patch.object(tokens.RefreshToken, "lifetime", month))
        stack.enter_context(FakeNode())
        self.clock = stack.enter_context(time_machine.travel(time.time()))
        self.browser = Browser(self.user)
        self.lost = self.browser.stolen()
        self.assertEqual(self.lost.renew(), 200)

    def renew_after_weeks(self):
        self.clock.shift(timedelta(days=29))
        call_command("flushexpiredtokens")
        return self.browser.renew()

    def test_it_renews_weeks_later(self):
        self.assertEqual((self.renew_after_weeks(), self.browser.me(), self.browser.renew()), (200, 200, 200))

    def test_it_is_a_reuse_once_the_successor_is_spent(self):
        self.assertEqual((self.lost.renew(), self.renew_after_weeks(), self.lost.renew()), (200, 401, 401))

    def test_other_views_reject_the_spent_token(self):
        self.assertRaisesRegex(TokenError, "blacklisted", *refresh_of(self.browser))

    def test_a_logout_with_the_spent_token_holds(self):
        del self.browser.cookies["access"]
        self.browser.stolen().post("/logout/")
        self.assertEqual(self.renew_after_weeks(), 401)

    def test_blacklisting_the_rows_of_the_user_holds(self):
        one_by_one(OutstandingToken.objects.filter(user=self.user, blacklistedtoken=None))
        self.assertEqual(self.renew_after_weeks(), 401)

    def test_a_row_that_is_not_dated_ahead_rejects_the_token(self):
        rows.filter(token=row_of(self.browser)).update(blacklisted_at=timezone.now())
        self.assertEqual(self.renew_after_weeks(), 401)
