"""The project's tests. They pass with a real node and with the one in memory."""

import copy
import itertools
import uuid
from unittest import mock

from asgiref.sync import async_to_sync, sync_to_async
from dj_rest_auth.app_settings import api_settings as rest_auth
from django.contrib.auth.models import User
from django.core import checks
from django.core.exceptions import ImproperlyConfigured
from django.http import HttpResponse, JsonResponse
from django.middleware.gzip import GZipMiddleware
from django.test import Client, RequestFactory, SimpleTestCase, TestCase, override_settings
from rest_framework_simplejwt import serializers, tokens
from rest_framework_simplejwt.exceptions import TokenError

from revokd import simplejwt
from revokd.testing import FakeNode, FakeNodeMixin

ids = itertools.count(1)  # A real node keeps the revocations of earlier tests.


def active(*texts):
    return [{"active": True, "revoked": False}[simplejwt.client().check(str(text)).kind] for text in texts]


def in_request(view):
    return simplejwt.Middleware(lambda _: view())(RequestFactory().get("/"))


class Browser(Client):
    def __init__(self, user):
        super().__init__()
        self.user = user
        assert self.log_in() == 200

    def log_in(self):
        return self.post("/login/", {"username": self.user.username, "password": "tulip"}).status_code

    def me(self, **headers):
        return self.get("/user/", headers=headers).status_code

    def renew(self):
        return self.post("/token/refresh/").status_code

    def stolen(self):
        thief = copy.copy(self)
        thief.cookies = copy.deepcopy(self.cookies)
        return thief


class WithUser(TestCase):
    def setUp(self):
        self.user = User.objects.create_user(uuid.uuid4().hex, password="tulip", id=next(ids))


class RestAuth(WithUser):
    def test_a_logout_ends_the_session_with_its_renewed_tokens(self):
        phone, laptop = Browser(self.user), Browser(self.user)
        first = phone.stolen()
        self.assertEqual((phone.renew(), phone.me()), (200, 200))
        second = phone.stolen()
        self.assertEqual(phone.post("/logout/").status_code, 200)
        self.assertEqual([first.me(), first.renew(), second.me(), second.renew()], [401] * 4)
        self.assertEqual((laptop.me(), laptop.renew()), (200, 200))

    def test_a_logout_with_either_token_is_enough(self):
        for lost in "access", "refresh":
            browser = Browser(self.user)
            thief = browser.stolen()
            del browser.cookies[lost]
            browser.post("/logout/")
            self.assertEqual((thief.me(), thief.renew()), (401, 401))

    def test_a_logout_by_header_and_body_revokes_tokens_without_a_session(self):
        refresh = tokens.RefreshToken.for_user(self.user)
        del refresh["sid"]
        headers, body = {"Authorization": f"Bearer {refresh.access_token}"}, {"refresh": str(refresh)}
        with mock.patch.multiple(rest_auth, JWT_AUTH_HTTPONLY=False, JWT_AUTH_COOKIE=None):
            answer = self.client.post("/logout/", body, headers=headers)
        self.assertEqual(answer.json(), {"detail": "Successfully logged out."})
        self.assertEqual(self.client.get("/user/", headers=headers).status_code, 401)
        self.assertEqual(self.client.post("/token/refresh/", body).status_code, 401)

    def test_a_logout_without_a_valid_token_writes_nothing(self):
        with mock.patch.object(simplejwt.client(), "_write") as write:
            for body in {}, {"refresh": "junk"}, {"refresh": [7]}, [7]:
                self.assertLess(self.client.post("/logout/", body, "application/json").status_code, 500)
        write.assert_not_called()

    def test_a_revoked_cookie_renews_nothing_and_does_not_block_the_login(self):
        browser = Browser(self.user)
        token = browser.cookies["access"].value
        simplejwt.logout_user(self.user)
        self.assertEqual((browser.me(), browser.renew()), (401, 401))
        self.assertEqual(browser.post("/token/verify/", {"token": token}).status_code, 401)
        self.assertEqual((browser.log_in(), browser.me()), (200, 200))

    def test_a_logout_revokes_the_cookie_that_has_not_authenticated_it(self):
        browser = Browser(self.user)
        thief = browser.stolen()
        del browser.cookies["refresh"]
        with mock.patch("dj_rest_auth.views.LogoutView.authentication_classes", []):
            browser.post("/logout/")
        self.assertEqual((thief.me(), thief.renew()), (401, 401))

    def test_a_reused_refresh_token_ends_its_session(self):
        owner = Browser(self.user)
        tab, thief = owner.stolen(), owner.stolen()
        self.assertEqual([owner.renew(), tab.renew(), owner.renew(), owner.me()], [200] * 4)
        self.assertEqual([thief.renew(), owner.me(), owner.renew()], [401] * 3)

    def test_the_header_revokd_after_is_read(self):
        self.assertEqual(Browser(self.user).me(**{"Revokd-After": "x" * 3000}), 503)

    def test_an_outage_ends_no_login(self):
        browser = Browser(self.user)
        with FakeNode() as node, node.outage():
            statuses = browser.me(), browser.renew(), browser.get("/plain/").status_code
            self.assertEqual([*statuses, browser.post("/logout/").status_code], [503] * 4)
        self.assertEqual((browser.me(), browser.renew()), (200, 200))


class OwnRefresh(tokens.RefreshToken):
    @property
    def access_token(self):
        access = super().access_token
        access["own"] = True
        return access


class Lax(tokens.AccessToken):
    def verify(self):
        self.check_exp()


class DirectUse(WithUser):
    def test_every_class_rejects_a_revoked_token(self):
        refresh = tokens.RefreshToken.for_user(self.user)
        access, sliding = str(refresh.access_token), str(tokens.SlidingToken.for_user(self.user))
        uses = [(kind, access) for kind in (tokens.AccessToken, tokens.UntypedToken, Lax)]
        uses += [(kind, str(refresh)) for kind in (tokens.RefreshToken, OwnRefresh)]
        for kind, text in [*uses, (tokens.SlidingToken, sliding)]:
            kind(text)
        tokens.RefreshToken(str(refresh)).blacklist()
        simplejwt.client().revoke(sliding)
        for kind, text in [*uses, (tokens.SlidingToken, sliding)]:
            self.assertRaises(TokenError, kind, text)
            self.assertEqual(str(kind(text, verify=False)["user_id"]), str(self.user.id))

    def test_a_serializer_keeps_its_class_and_spends_only_the_old_token(self):
        class Serializer(serializers.TokenRefreshSerializer):
            token_class = OwnRefresh

            def validate(self, attrs):
                data = super().validate(attrs)
                return {**data, "gen": self.token_class(data["refresh"])["gen"]}

        data = {"refresh": str(OwnRefresh.for_user(self.user))}
        for generation in 1, 2:
            data = Serializer().validate(data)
            self.assertEqual((data["gen"], tokens.AccessToken(data["access"])["own"]), (generation, True))

    def test_a_rotation_by_blacklist_is_refused_with_advice(self):
        refresh = tokens.RefreshToken(str(tokens.RefreshToken.for_user(self.user)))
        refresh.blacklist()
        with self.assertLogs("revokd", "ERROR") as logged:  # The view may catch every exception.
            self.assertRaisesRegex(ImproperlyConfigured, "RenewedToken", refresh.set_jti)
        self.assertIn("RenewedToken", logged.output[0])


def in_cookie(text):
    response = HttpResponse()
    response.set_cookie("access", text)
    return response


class OwnRenewal(WithUser):
    """A view that makes an access token from the old refresh token, and then blacklists that."""

    def answer(self, respond, asynchronous=False):
        def view(_):
            old = tokens.RefreshToken(str(login))
            access = str(old.access_token)
            old.blacklist()
            return respond(access)

        login = tokens.RefreshToken.for_user(self.user)
        request = RequestFactory().get("/", headers={"Accept-Encoding": "gzip"})
        if asynchronous:
            return async_to_sync(simplejwt.Middleware(sync_to_async(view)))(request)
        return simplejwt.Middleware(GZipMiddleware(view))(request)

    def test_a_response_with_the_revoked_token_is_refused_with_advice(self):
        places = (lambda text: JsonResponse([text] * 3, safe=False), lambda text: HttpResponse(headers={"Token": text}))
        for respond, asynchronous in itertools.product((*places, in_cookie), (False, True)):
            self.assertRaisesRegex(ImproperlyConfigured, "RenewedToken", self.answer, respond, asynchronous)

    def test_a_logout_and_a_new_login_are_answered(self):
        self.assertEqual(self.answer(lambda _: HttpResponse()).status_code, 200)
        response = self.answer(lambda _: in_cookie(str(tokens.RefreshToken.for_user(self.user).access_token)))
        self.assertEqual(active(response.cookies["access"].value), [True])


class OwnNode(FakeNodeMixin, TestCase):
    @classmethod
    def setUpTestData(cls):
        cls.user = User.objects.create_user("ann", password="tulip", id=0)

    def test_first(self):
        browser = Browser(self.user)
        self.assertEqual(browser.me(), 200)
        self.revokd_node.client.block(user=0)
        self.assertEqual(browser.me(), 401)

    test_second = test_first


class Checks(SimpleTestCase):
    def found(self, **arguments):
        return {(one.id, one.obj) for one in checks.run_checks(**arguments) if one.id.startswith("revokd.")}

    def test_a_covered_project_has_no_warning(self):
        self.assertEqual(self.found(), set())

    @override_settings(ROOT_URLCONF="uncovered")
    def test_what_is_not_covered_is_reported(self):
        with mock.patch.object(rest_auth, "SESSION_LOGIN", True):
            found = self.found()
        wanted = {
            ("revokd.W001", "uncovered.OwnAuthentication"),
            ("revokd.E001", "uncovered.OwnLogout"),
            ("revokd.E002", None),
        }
        self.assertEqual(found, wanted)

    @override_settings(
        ROOT_URLCONF="authenticators",
        AUTHENTICATION_BACKENDS=["django.contrib.auth.backends.AllowAllUsersModelBackend", "authenticators.Backend"],
        MIDDLEWARE=["django.middleware.gzip.GZipMiddleware", "uncovered.OwnAuthentication"],
    )
    def test_each_authenticator_that_is_not_known_to_be_covered_is_reported(self):
        names = ["authenticators." + name for name in ("Backend", "Delegating", "OwnParser", "OwnSearch")]
        names += ["rest_framework.authentication.TokenAuthentication", "uncovered.OwnAuthentication"]
        self.assertEqual(self.found(), {("revokd.W001", name) for name in names})

    @override_settings(REVOKD={"url": "", "logout_on_password_change": False})
    def test_a_deployment_needs_a_url(self):
        self.assertEqual(self.found(include_deployment_checks=True), {("revokd.W005", None)})
