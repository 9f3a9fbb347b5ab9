"""Logins that call for_user more than once."""

import asyncio
import contextvars
import functools
import gzip
import itertools
import json
import uuid
from datetime import timedelta
from unittest import mock

import jwt
from asgiref.sync import async_to_sync, sync_to_async
from dj_rest_auth.app_settings import api_settings as rest_auth
from django.contrib.auth import authenticate
from django.contrib.auth.models import Group, User
from django.core.exceptions import ImproperlyConfigured
from django.db import transaction
from django.http import HttpResponse, HttpResponseRedirect, JsonResponse, StreamingHttpResponse
from django.middleware.gzip import GZipMiddleware
from django.test import RequestFactory, TransactionTestCase
from django.utils.functional import SimpleLazyObject
from passwords import behind_login, change, new_user
from rest_framework.decorators import api_view
from rest_framework.response import Response
from rest_framework_simplejwt import serializers, tokens
from rest_framework_simplejwt.tokens import AccessToken, RefreshToken, SlidingToken
from suite import Browser, Lax, OwnRefresh, WithUser, active, in_cookie, in_request

from revokd import _logins, simplejwt
from revokd.django import _rotations


def pair(user):
    return [str(RefreshToken.for_user(user)), str(AccessToken.for_user(user))]


def sid(token):
    return tokens.UntypedToken(str(token), verify=False).get("sid")


class Link(tokens.Token):
    token_type, lifetime = "link", AccessToken.lifetime


class Plain(SlidingToken):
    """Has no row in token_blacklist, which takes only one model of users."""

    @classmethod
    def for_user(cls, user):
        return super(tokens.BlacklistMixin, cls).for_user(user)


class WithAccess(RefreshToken):
    access_token = property(lambda self: AccessToken.for_user(User.objects.get(id=self["user_id"])))


class Obtain(serializers.TokenObtainPairSerializer):
    token_class = WithAccess


class Shared(WithUser):
    def test_a_logout_with_either_token_ends_both_and_no_other_login(self):
        makers = [kind.for_user for kind in (RefreshToken, AccessToken, SlidingToken, OwnRefresh, Lax)]
        makers += [Obtain.get_token, lambda u: RefreshToken.for_user(u).access_token]
        other = in_request(lambda: pair(self.user))
        for both in itertools.product(makers, repeat=2):
            signed = in_request(lambda both=both: [(token := make(self.user), str(token)) for make in both])
            made, (first, second) = zip(*signed, strict=True)
            sessions = sum(isinstance(token, RefreshToken | SlidingToken) for token in made) + both.count(makers[-1])
            if sessions == 2:
                self.assertEqual(len({sid(first), sid(second)} - {None}), 2)
                continue
            simplejwt.client().revoke_session(first)
            self.assertEqual(active(first, second, *other), [False, False, True, True], both)

    def test_blacklist_ends_the_access_token_of_each_kind_of_view(self):
        def plain(_):
            return pair(self.user)

        rest = api_view(["GET"])(lambda _: Response(pair(self.user)))
        request = RequestFactory().get("/")
        logins = [simplejwt.Middleware(plain)(request), simplejwt.Middleware(rest)(request).data]
        for refresh, access in [*logins, async_to_sync(simplejwt.Middleware(sync_to_async(plain)))(request)]:
            self.assertEqual(active(access), [True])
            RefreshToken(refresh).blacklist()
            self.assertEqual(active(access), [False])

    def test_the_logout_of_dj_rest_auth_needs_only_the_refresh_token(self):
        with mock.patch.object(rest_auth, "JWT_TOKEN_CLAIMS_SERIALIZER", Obtain):
            browser = Browser(self.user)
        thief = browser.stolen()
        del browser.cookies["access"]
        self.assertEqual([thief.me(), browser.post("/logout/").status_code, thief.me()], [200, 200, 401])

    def test_the_session_outlasts_a_rotation(self):
        refresh, access = in_request(lambda: pair(self.user))
        RefreshToken(serializers.TokenRefreshSerializer().validate({"refresh": refresh})["refresh"]).blacklist()
        self.assertEqual(active(access), [False])

    def test_two_refresh_tokens_of_one_request_serve_two_devices(self):
        def renew(refresh):
            return serializers.TokenRefreshSerializer().validate({"refresh": refresh})["refresh"]

        first, second = in_request(lambda: [str(RefreshToken.for_user(self.user)) for _ in range(2)])
        self.assertEqual(active(renew(renew(first)), renew(second)), [True, True])

    def test_users_share_nothing_even_if_they_have_one_id(self):
        elsewhere = User.objects.get(pk=self.user.pk)
        elsewhere._state.db = "tenant"
        users = [self.user, new_user(), Group.objects.create(id=self.user.id), elsewhere]
        sids = in_request(lambda: [kind.for_user(user)["sid"] for kind in (Plain, AccessToken) for user in users])
        self.assertEqual((len(set(sids)), sids[:4]), (4, sids[4:]))

    def test_a_token_that_was_given_to_another_user_is_not_joined(self):
        def view(kind, other):
            impersonation = kind.for_user(self.user)
            impersonation["user_id"] = "other"
            return other.for_user(self.user).get("sid"), impersonation.get("sid")

        for kinds in itertools.permutations([AccessToken, RefreshToken]):
            self.assertNotEqual(*in_request(functools.partial(view, *kinds)))

    def test_instances_of_one_user_share(self):
        users = [self.user, User.objects.get(pk=self.user.pk), SimpleLazyObject(lambda: self.user)]
        makers = RefreshToken.for_user, AccessToken.for_user, AccessToken.for_user
        sids = in_request(lambda: {make(user)["sid"] for make, user in zip(makers, users, strict=True)})
        self.assertEqual(len(sids), 1)

    def test_nothing_is_shared_outside_a_request(self):
        first, second = pair(self.user), pair(self.user)
        self.assertNotEqual(sid(first[0]), sid(second[0]))
        self.assertIsNone(sid(first[1]))

    def test_a_task_that_outlives_its_request_shares_nothing(self):
        login, context = in_request(lambda: (RefreshToken.for_user(self.user), contextvars.copy_context()))
        self.assertIn("sid", login)
        self.assertNotIn("sid", context.run(AccessToken.for_user, self.user))

    def test_a_token_for_a_link_shares_only_if_it_authenticates(self):
        def view():
            return RefreshToken.for_user(self.user)["sid"], Link.for_user(self.user).get("sid")

        self.assertIsNone(in_request(view)[1])
        with mock.patch.object(tokens.api_settings, "AUTH_TOKEN_CLASSES", (Link,)):
            self.assertEqual(*in_request(view))

    def test_an_api_token_with_its_own_sid_outlives_the_logout(self):
        def api_token(user):
            token = AccessToken.for_user(user)
            token["sid"] = uuid.uuid4().hex
            return token

        makers = RefreshToken.for_user, AccessToken.for_user, api_token
        for order in itertools.permutations(makers):
            made = in_request(lambda order=order: {make: make(self.user) for make in order})
            RefreshToken(str(made[makers[0]])).blacklist()
            self.assertEqual(active(*map(made.get, makers)), [False, False, True], order)
        self.assertEqual(active(api_token(self.user)), [True])

    def test_a_refresh_view_keeps_the_session_also_through_rotations(self):
        def access_only():
            RefreshToken(refresh)
            return str(AccessToken.for_user(self.user))

        def both():
            return access_only(), str(RefreshToken.for_user(self.user))

        refresh, renew = str(RefreshToken.for_user(self.user)), serializers.TokenRefreshSerializer().validate
        for _ in range(3):
            refresh = renew({"refresh": refresh})["refresh"]
        first, (second, newest) = in_request(access_only), in_request(both)
        newest = renew({"refresh": newest})["refresh"]
        self.assertEqual(active(first, second, newest), [True] * 3)
        RefreshToken(newest).blacklist()
        self.assertEqual(active(first, second), [False] * 2)

    def test_a_view_that_spends_a_token_and_calls_for_user_keeps_the_session(self):
        def view():
            simplejwt.RenewedToken(refresh).blacklist()
            return pair(self.user)

        refresh, first = in_request(lambda: pair(self.user))
        for _ in range(3):
            refresh, access = in_request(view)
        self.assertEqual(active(first, access, refresh), [True] * 3)
        RefreshToken(refresh).blacklist()
        self.assertEqual(active(first, access), [False] * 2)

    def test_a_token_for_an_api_does_not_join_the_login_that_asks_for_it(self):
        refresh, access = in_request(lambda: pair(self.user))
        for_api = in_request(lambda: AccessToken(access) and str(AccessToken.for_user(self.user)))
        RefreshToken(refresh).blacklist()
        self.assertEqual(active(access, for_api), [False, True])

    def test_an_access_token_joins_the_caller_unless_it_has_another_lifetime(self):
        def for_api(_):
            token = AccessToken.for_user(self.user)
            token.set_exp(lifetime=timedelta(days=30))
            return str(token)

        browser = Browser(self.user)
        made = [behind_login(browser, view) for view in (lambda _: str(AccessToken.for_user(self.user)), for_api)]
        simplejwt.client().logout(made[0])
        self.assertEqual((browser.renew(), active(*made)), (401, [False, True]))

    def behind(self, browser, view):
        """Returns the response of a view that gets the browser's access token, and makes its own response."""
        headers = {"Authorization": "Bearer " + browser.cookies["access"].value, "Accept-Encoding": "gzip"}
        inner = GZipMiddleware(api_view(["GET"])(lambda _: view()))
        return simplejwt.Middleware(inner)(RequestFactory().get("/", headers=headers))

    def test_a_pair_behind_an_access_token_is_another_login(self):
        def signed_at_once():
            return str(AccessToken.for_user(self.user)), str(RefreshToken.for_user(self.user))

        def signed_late():
            return [*map(str, [kind.for_user(self.user) for kind in (AccessToken, RefreshToken)])]

        def respond(make):
            access, refresh = make()
            response = JsonResponse([access, refresh, "long enough for gzip" * 20], safe=False)
            response["Location"] = f"/#{access}"
            response.set_cookie("access", access)
            return response

        for make in signed_at_once, signed_late:
            response = self.behind(browser := Browser(self.user), functools.partial(respond, make))
            zipped = response.has_header("Content-Encoding")
            access, refresh, _ = json.loads(gzip.decompress(response.content) if zipped else response.content)
            self.assertEqual(int(response["Content-Length"]), len(response.content))
            self.assertEqual([response["Location"][2:], response.cookies["access"].value], [access, access])
            RefreshToken(refresh).blacklist()
            self.assertEqual((active(access), browser.me()), ([False], 200))

    def test_an_access_token_stays_with_the_caller_beside_a_whole_pair_for_another_device(self):
        def view():
            prolonged, refresh = str(AccessToken.for_user(self.user)), RefreshToken.for_user(self.user)
            return HttpResponse(headers={"Tokens": f"{prolonged} {refresh} {refresh.access_token}"})

        browser = Browser(self.user)
        prolonged, refresh, access = map(sid, self.behind(browser, view)["Tokens"].split())
        self.assertTrue(sid(browser.cookies["access"].value) == prolonged != refresh == access)

    def test_a_pair_whose_access_token_cannot_be_moved_fails_with_advice(self):
        def view():
            return HttpResponse([str(kind.for_user(self.user))[::-1] for kind in (AccessToken, RefreshToken)])

        with self.assertRaisesRegex(ImproperlyConfigured, "make its refresh token before it"):
            self.behind(Browser(self.user), view)

    def test_a_login_that_refuses_after_it_has_signed_causes_no_error(self):
        def view():
            assert all(str(kind.for_user(self.user)) for kind in (AccessToken, RefreshToken))
            return HttpResponse(status=403)

        self.assertEqual(self.behind(Browser(self.user), view).status_code, 403)

    def test_a_view_that_confirms_the_password_prolongs_the_login(self):
        def view(_):
            return str(AccessToken.for_user(authenticate(username=self.user.username, password="tulip")))

        made = behind_login(browser := Browser(self.user), view)
        self.assertEqual(sid(made), sid(browser.cookies["access"].value))

    def test_an_access_token_joins_the_caller_whatever_the_view_calls(self):
        def view(_):
            mock.Mock().refresh_permissions()
            return str(AccessToken.for_user(self.user))

        browser = Browser(self.user)
        self.assertEqual(sid(behind_login(browser, view)), sid(browser.cookies["access"].value))

    def test_an_access_token_that_joins_no_login_causes_a_warning(self):
        _logins._warn.cache_clear()
        with self.assertNoLogs("revokd"):
            refresh, _ = json.loads(in_request(lambda: JsonResponse(pair(self.user), safe=False)).content)
            in_request(lambda: RefreshToken(refresh) and HttpResponse(str(AccessToken.for_user(self.user))))
        with self.assertLogs("revokd") as logs:
            in_request(lambda: HttpResponse(str(AccessToken.for_user(self.user))))
        self.assertIn("joins no login", logs.output[0])

    def test_no_sid_hides_a_session_claim_from_a_project_that_signs_by_itself(self):
        def view(put):
            put(token := AccessToken.for_user(self.user))
            return jwt.encode(token.payload, "k" * 32)

        for put in lambda one: one.__setitem__("session_id", "s"), lambda one: one.payload.update(session_id="s"):
            self.assertIsNone(sid(in_request(functools.partial(view, put))))

    def test_a_session_claim_of_the_project_keeps_its_effect(self):
        def access(claim, session):
            token = AccessToken.for_user(self.user)
            token[claim] = session
            return token

        views = {
            "alone": access,
            "first": lambda *own: [access(*own), RefreshToken.for_user(self.user)][0],
            "second": lambda *own: [RefreshToken.for_user(self.user), access(*own)][1],
        }
        for (name, view), claim in itertools.product(views.items(), ["session_id", "sessionId"]):
            with self.subTest(name, claim=claim):
                own = claim, uuid.uuid4().hex
                first, renewed = (str(in_request(functools.partial(make, *own))) for make in (view, access))
                simplejwt.client().logout(renewed)
                self.assertEqual(active(first), [False])

    def test_a_sid_that_the_project_has_copied_stays_beside_its_session_claim(self):
        def view():
            refresh, access = RefreshToken.for_user(self.user), AccessToken.for_user(self.user)
            access.payload.update(sid=refresh["sid"], session_id="own")
            return sid(refresh), sid(access)

        self.assertEqual(*in_request(view))

    def test_a_session_claim_that_parts_the_tokens_fails_with_the_line_that_joins_them(self):
        def view(line):
            refresh, access = RefreshToken.for_user(self.user), AccessToken.for_user(self.user)
            access["session_id"] = uuid.uuid4().hex
            exec(line, {"refresh": refresh, "access": access})
            return JsonResponse([str(refresh), str(access)], safe=False)

        with self.assertRaises(ImproperlyConfigured) as raised:
            in_request(lambda: view(""))
        line = str(raised.exception).rpartition("line: ")[2]
        logouts = [lambda text: RefreshToken(text).blacklist(), lambda text: client.revoke_session(id=sid(text))]
        if _rotations.ENABLED:
            rows = _rotations.OutstandingToken.objects
            logouts.append(lambda _: _rotations.BlacklistedToken.objects.create(token=rows.latest("id")))
        client = simplejwt.client()
        for log_out in logouts:
            login = json.loads(in_request(lambda: view(line)).content)
            log_out(login[0])
            self.assertEqual(active(*login), [False, False])

    def test_a_dropped_refresh_token_can_be_blacklisted_at_once_or_later(self):
        def view(at_once):
            dropped[:], kept = pair(self.user), pair(self.user)
            if at_once:
                RefreshToken(dropped[0]).blacklist()
            return JsonResponse(kept, safe=False)

        dropped = []
        for at_once in True, False:
            with self.assertNoLogs("revokd"):
                kept = json.loads(in_request(functools.partial(view, at_once)).content)
            if not at_once:
                RefreshToken(dropped[0]).blacklist()
            self.assertEqual(active(*dropped, *kept), [False, False, True, True])

    def test_an_answer_whose_access_token_has_joined_another_refresh_token_fails(self):
        def view(order, answered, respond=lambda *texts: JsonResponse(texts, safe=False)):
            made = [str({"r": RefreshToken, "a": AccessToken}[letter].for_user(self.user)) for letter in order]
            return respond(*made[-answered:])

        def with_cookie(access, refresh):
            response = in_cookie(access)
            response.content = f"{access} {refresh}"
            return response

        def answer(*arguments):
            request = RequestFactory().get("/", headers={"Accept-Encoding": "gzip"})
            return simplejwt.Middleware(GZipMiddleware(lambda _: view(*arguments)))(request)

        def redirect(*both):
            return HttpResponseRedirect("/?access={}&refresh={}".format(*both))

        for wrong in ("rar", 2), ("arar", 4), ("rar", 2, with_cookie), ("rar", 2, redirect):
            self.assertRaisesRegex(ImproperlyConfigured, "right after its refresh token", answer, *wrong)
        for right in ("rara", 4), ("rara", 2), ("rra", 2), ("rr", 2), ("rar", 3), ("raa", 3), ("ar", 2, with_cookie):
            self.assertEqual(answer(*right).status_code, 200)

    def test_a_response_that_cannot_be_read_stays_as_it_is(self):
        broken = HttpResponse(b"text", headers={"Content-Encoding": "gzip"})
        for response in broken, StreamingHttpResponse([b"text"]):
            self.assertIs(in_request(lambda response=response: pair(self.user) and response), response)
            self.assertEqual(response.getvalue(), b"text")

    def test_a_logout_of_the_other_devices_keeps_a_login_that_has_dropped_a_token(self):
        other = in_request(lambda: pair(self.user))
        refresh, access = in_request(lambda: pair(self.user) and pair(self.user))
        simplejwt.logout_other_devices(mock.Mock(auth=AccessToken(access)))
        self.assertEqual(active(*other, refresh, access), [False, False, True, True])

    def test_a_later_token_gets_the_sid_that_the_project_has_set(self):
        def view():
            RefreshToken.for_user(self.user)["sid"] = "own"
            return AccessToken.for_user(self.user)["sid"]

        self.assertEqual(in_request(view), "own")

    def test_a_login_asks_no_node(self):
        with mock.patch.object(simplejwt.client(), "_ask") as ask:
            self.assertEqual(*map(sid, in_request(lambda: pair(self.user))))
        ask.assert_not_called()


class AfterALogout(TransactionTestCase):
    def test_new_tokens_get_a_new_session(self):
        client = simplejwt.client()
        logouts = {
            "blacklist": lambda _, old: RefreshToken(old).blacklist(),
            "end_session": lambda _, old: simplejwt.end_session(RequestFactory().get("/"), old),
            "by id": lambda _, old: client.revoke_session(id=sid(old)),
            "asyncio": lambda _, old: asyncio.run(client.aio.logout(old)),
            "everywhere": lambda _, old: client.logout_everywhere(old),
            "password": lambda user, _: change(user),
        }

        @transaction.atomic
        def view(user, log_out, old):
            old += pair(user)
            log_out(user, old[0])
            return JsonResponse(pair(user), safe=False)

        for name, log_out in logouts.items():
            with self.subTest(name):
                old = []
                new = json.loads(in_request(functools.partial(view, new_user(), log_out, old)).content)
                self.assertEqual(active(*old, *new), [False, False, True, True])
                self.assertEqual(sid(new[0]), sid(new[1]))
                self.assertNotEqual(sid(new[0]), sid(old[0]))

    def test_an_answer_with_tokens_that_the_view_has_revoked_fails(self):
        def view(end):
            RefreshToken(earlier)
            new = [str(kind.for_user(user)) for kind in (AccessToken, RefreshToken)]
            end()
            return JsonResponse(new, safe=False)

        ends = lambda: simplejwt.end_session(RequestFactory().get("/"), earlier), lambda: change(user)
        for end in ends:
            earlier = str(RefreshToken.for_user(user := new_user()))
            with self.assertRaisesRegex(ImproperlyConfigured, "before you make it"):
                in_request(functools.partial(view, end))

    def test_the_logout_of_an_earlier_login_does_not_part_the_new_tokens(self):
        def view():
            refresh = RefreshToken.for_user(user)
            RefreshToken(earlier).blacklist()
            return refresh["sid"], AccessToken.for_user(user)["sid"]

        user = new_user()
        earlier = str(RefreshToken.for_user(user))
        self.assertEqual(*in_request(view))

    def test_new_tokens_do_not_join_the_session_that_was_renewed(self):
        def view():
            renewed = serializers.TokenRefreshSerializer().validate({"refresh": earlier})["refresh"]
            new = pair(user)
            RefreshToken(renewed).blacklist()
            return JsonResponse(new, safe=False)

        user = new_user()
        earlier = str(RefreshToken.for_user(user))
        self.assertEqual(active(*json.loads(in_request(view).content)), [True, True])

    def test_a_view_that_rotates_by_blacklist_and_for_user_answers_with_a_new_session(self):
        def view(access_first):
            old = RefreshToken(earlier)
            kinds = (AccessToken, RefreshToken) if access_first else (RefreshToken, AccessToken)
            new = [kind.for_user(user) for kind in kinds]
            old.blacklist()
            return JsonResponse([*map(str, new)], safe=False)

        for access_first in False, True:
            earlier = str(RefreshToken.for_user(user := new_user()))
            new = json.loads(in_request(functools.partial(view, access_first)).content)
            self.assertEqual((active(earlier, *new), sid(new[0])), ([False, True, True], sid(new[1])))
