"""The logout after a password change."""

import contextlib
import functools
import gc
import io
import itertools
import os
import pickle
import sys
import time
import uuid
from unittest import mock

import time_machine
from asgiref.sync import async_to_sync
from dj_rest_auth.app_settings import api_settings as rest_auth
from django.conf import settings
from django.contrib import auth
from django.contrib.auth import base_user
from django.contrib.auth.backends import ModelBackend
from django.contrib.auth.forms import AdminPasswordChangeForm
from django.contrib.auth.hashers import make_password
from django.contrib.auth.models import User
from django.contrib.auth.tokens import default_token_generator
from django.core.exceptions import PermissionDenied
from django.core.management import call_command
from django.db import transaction
from django.db.models import signals
from django.test import Client, RequestFactory, TestCase, TransactionTestCase, override_settings
from django.utils import timezone
from django.utils.http import urlsafe_base64_encode
from django.views.debug import ExceptionReporter
from django.views.decorators.debug import sensitive_variables
from rest_framework.authentication import BaseAuthentication
from rest_framework.decorators import api_view, authentication_classes
from rest_framework.response import Response
from rest_framework_simplejwt import tokens
from suite import Browser, active, ids, in_request

from revokd import Unavailable, simplejwt
from revokd.testing import FakeNode, _transport

NEW = {"new_password1": "rose", "new_password2": "rose"}


def setting(value):
    return override_settings(REVOKD={**settings.REVOKD, "logout_on_password_change": value})


def change(user):
    user.set_password("rose")
    user.save()


def reset(user, client=None):
    link = {"uid": urlsafe_base64_encode(str(user.pk).encode()), "token": default_token_generator.make_token(user)}
    (client or Client()).post("/password/reset/confirm/", {**link, **NEW})


def in_admin(user):
    form = AdminPasswordChangeForm(user, {"password1": "rose", "password2": "rose"})
    assert form.is_valid()
    form.save()


def by_command(user):
    with mock.patch("getpass.getpass", return_value="rose"):
        call_command("changepassword", user.username, stdout=io.StringIO())


def upsert(user):
    row = User(username=user.username, password=make_password("rose"))
    User.objects.bulk_create([row], update_conflicts=True, update_fields=["password"], unique_fields=["username"])


IN_CODE = {
    "save": change,
    "asave": lambda user: (user.set_password("rose"), async_to_sync(user.asave)()),
    "update_fields": lambda user: (user.set_password("rose"), user.save(update_fields=["password"])),
    "unusable": lambda user: (user.set_unusable_password(), user.save(update_fields=["password"])),
    "assignment": lambda user: (setattr(user, "password", make_password("rose")), user.save()),
    "update": lambda user: User.objects.filter(password=user.password).update(password=make_password("rose")),
    "bulk_update": lambda user: (user.set_password("rose"), User.objects.bulk_update([user], ["password"])),
    "upsert": upsert,
    "admin": in_admin,
    "changepassword": by_command,
}
IN_VIEWS = {"change": lambda user: Browser(user).post("/password/change/", NEW), "reset": reset}


def new_user():
    return User.objects.create_user(uuid.uuid4().hex, password="tulip", id=next(ids))


def weak_user():
    return User.objects.create(username=uuid.uuid4().hex, password=make_password("tulip", salt="short"), id=next(ids))


class Directory:
    """Stores the password at each login, as a backend for LDAP may."""

    def authenticate(self, request, username, password):
        user = User.objects.get(username=username)
        user.set_password(password)
        user.save()
        return user


class Counted:
    def __new__(cls, *_):
        made = super().__new__(cls)
        made.times = 2
        return made


class Unlisted(ModelBackend, Counted):
    def authenticate(self, user):
        for _ in range(self.times):
            change(user)


class Static(ModelBackend):
    authenticate = staticmethod(change)


class Failing(ModelBackend):
    @sensitive_variables()
    def authenticate(self, request, password):
        raise OSError


class DirectoryHeader(BaseAuthentication):
    def authenticate(self, request):
        change(user := User.objects.get(username=request.headers["User"]))
        return user, None


login = tokens.RefreshToken.for_user


def in_another_process(user):
    """Is login without for_user, by which this process would know of it."""
    token = tokens.RefreshToken()
    token["user_id"] = str(user.pk)
    return token


def behind_login(browser, action, path="/", **body):
    view = api_view(["POST"])(lambda request: Response(action(request)))
    headers = {"Authorization": "Bearer " + browser.cookies["access"].value}
    return simplejwt.Middleware(view)(RequestFactory().post(path, body, headers=headers)).data


class WithoutACommit(TestCase):
    """A project's own tests never commit, so only the first logout runs, as before a rollback."""

    def test_a_login_right_after_the_change_works(self):
        earlier = login(user := new_user())
        change(user)
        self.assertEqual(active(earlier, login(user)), [False, True])

    def test_a_change_in_another_year_delays_no_login(self):
        with FakeNode(), time_machine.travel(time.time() + 400 * 86400):
            change(user := new_user())
        with mock.patch("time.sleep") as sleep:
            login(user)
        sleep.assert_not_called()


class Passwords(TransactionTestCase):
    def setUp(self):
        if "REVOKD_URL" not in os.environ:  # Each logout waits for the next second.
            travel = time_machine.travel(time.time())
            sleep = mock.patch("time.sleep", side_effect=travel.start().shift)
            self.sleep = sleep.start()
            self.addCleanup(travel.stop)
            self.addCleanup(sleep.stop)

    def test_every_change_logs_the_user_out_and_the_next_login_works(self):
        other = Browser(new_user())
        for name, way in {**IN_CODE, **IN_VIEWS}.items():
            with self.subTest(name):
                phone = Browser(new_user())
                way(phone.user)
                self.assertEqual(active(login(phone.user)), [True])
                self.assertEqual((phone.me(), phone.renew(), other.me()), (401, 401, 200))

    def test_an_update_logs_out_each_user_whose_password_differs(self):
        users = [new_user() for _ in range(3)]
        logins = [*map(login, users)]
        self.assertEqual(User.objects.update(password=users[0].password), 3)
        self.assertEqual(active(*logins), [True, False, False])

    def test_the_caller_stays_unless_a_setting_says_otherwise(self):
        for own, theirs, statuses in [
            (None, override_settings(), (200, 401)),
            (True, override_settings(), (401, 401)),
            (None, mock.patch.object(rest_auth, "LOGOUT_ON_PASSWORD_CHANGE", True), (401, 401)),
            (None, mock.patch.object(tokens.api_settings, "CHECK_REVOKE_TOKEN", True), (401, 401)),
            (None, override_settings(DJOSER={"LOGOUT_ON_PASSWORD_CHANGE": True}), (401, 401)),
            (None, override_settings(ACCOUNT_LOGOUT_ON_PASSWORD_CHANGE=True), (401, 401)),
            (False, mock.patch.object(rest_auth, "LOGOUT_ON_PASSWORD_CHANGE", True), (200, 200)),
        ]:
            with setting(own), theirs:
                laptop, phone = Browser(user := new_user()), Browser(user)
                self.assertEqual(laptop.post("/password/change/", NEW).status_code, 200)
                self.assertEqual((laptop.renew(), phone.renew()), statuses)

    def test_a_reset_also_ends_the_session_of_its_browser(self):
        browser = Browser(new_user())
        reset(browser.user, browser)
        self.assertEqual((browser.me(), browser.renew()), (401, 401))

    def test_an_administrator_stays_and_keeps_no_session_of_the_user(self):
        admin, phone = Browser(new_user()), Browser(new_user())
        behind_login(admin, lambda _: change(phone.user))
        self.assertEqual((admin.me(), phone.me()), (200, 401))

    def test_a_view_may_also_log_out_by_itself(self):
        def view(request):
            simplejwt.logout_other_devices(request)
            change(request.user)
            simplejwt.logout_other_devices(request)

        laptop, phone = Browser(user := new_user()), Browser(user)
        behind_login(laptop, view)
        self.assertEqual((laptop.me(), laptop.renew(), phone.me()), (200, 200, 401))

    def test_the_caller_keeps_a_refresh_token_of_another_session_if_it_names_it(self):
        def saves(request):
            request.data.get("password")
            change(request.user)

        def passes(request):
            simplejwt.logout_other_devices(request, refresh)
            change(request.user)

        for view, place, stays in (saves, "body", True), (passes, None, True), (saves, "URL", False):
            laptop, phone = Browser(user := new_user()), Browser(user)
            refresh = str(login(user))
            body = {"a": str(login(new_user())), "b": phone.cookies["refresh"].value[:-4], "c": refresh}
            behind_login(laptop, view, f"/?r={refresh}" if place == "URL" else "/", **body if place == "body" else {})
            self.assertEqual((laptop.me(), phone.me(), *active(refresh)), (200, 401, stays))

    def test_a_login_that_stores_the_same_password_is_no_change(self):
        change(user := new_user())
        earlier = login(user)
        with FakeNode() as node, node.outage():
            self.assertIn("sid", in_request(lambda: change(user) or login(user)))
            with override_settings(AUTHENTICATION_BACKENDS=["passwords.Directory"]):
                self.assertEqual(auth.authenticate(username=user.username, password="rose"), user)
                pickle.dumps(auth.get_backends())
                stale = User.objects.get(pk=user.pk)
                in_request(lambda: auth.authenticate(username=user.username, password="rose") and stale.save())
            Unlisted().authenticate(user)
            Static().authenticate(user)
            view = api_view(["GET"])(authentication_classes([DirectoryHeader])(lambda _: Response()))
            self.assertEqual(view(RequestFactory().get("/", headers={"User": user.username})).status_code, 200)
        self.assertEqual(active(earlier), [True])

    @override_settings(AUTHENTICATION_BACKENDS=["passwords.Directory"])
    def test_a_login_that_stores_another_password_is_a_change(self):
        earlier = login(user := new_user())
        auth.authenticate(username=user.username, password="rose")
        self.assertEqual(active(earlier), [False])

    def test_an_error_report_shows_no_password(self):
        try:
            Failing().authenticate(None, "tulip")
        except OSError:
            frames = ExceptionReporter(None, *sys.exc_info(), is_email=True).get_traceback_frames()
        self.assertNotIn("tulip", repr([[*frame["vars"]] for frame in frames]))

    def test_the_name_of_a_function_makes_no_login(self):
        def authenticate():
            change(user)

        change(user := new_user())
        earlier = login(user)
        authenticate()
        self.assertEqual(active(earlier), [False])

    def test_with_the_setting_a_reset_to_the_same_password_logs_out_although_it_logs_in(self):
        change(user := new_user())
        earlier = login(user)
        with setting(True):
            new = in_request(lambda: change(user) or login(user))
        self.assertEqual(active(earlier, new), [False, True])

    def test_a_change_or_reset_to_the_same_password_logs_out(self):
        def with_new_tokens(user):
            behind_login(browser, lambda _: change(user) or str(login(user)))

        for way in change, reset, with_new_tokens, lambda user: in_request(lambda: change(user)):
            browser = Browser(user := new_user())
            User.objects.filter(pk=user.pk).update(password=make_password("rose"))
            user.refresh_from_db()
            earlier = login(user)
            browser.cookies["access"] = str(login(user).access_token)
            way(user)
            self.assertEqual(active(earlier), [False])

    @setting(False)
    def test_a_project_that_has_opted_out_can_use_the_client(self):
        def view(request):
            simplejwt.client().change_password(request.auth.token, save=lambda: change(request.user))

        laptop, phone = Browser(user := new_user()), Browser(user)
        behind_login(laptop, view)
        self.assertEqual((laptop.me(), phone.me()), (200, 401))
        simplejwt.client().reset_password(user.id, save=lambda: change(user))
        self.assertEqual(laptop.me(), 401)

    def test_a_save_waits_once_and_the_next_tokens_work(self):
        def view(issues, request):
            change(request.user)
            return [str(login(request.user))] if issues else []

        for wrap, issues in itertools.product((lambda view: view, transaction.atomic), (False, True)):
            with self.subTest(wrap=wrap, issues=issues):
                laptop, phone = Browser(user := new_user()), Browser(user)
                self.sleep.reset_mock()
                new = behind_login(laptop, functools.partial(wrap(view), issues))
                waits = [call for call in self.sleep.call_args_list if call.args[0] > _transport._PROBE]
                self.assertEqual(len(waits), 1)
                self.assertEqual(active(*new, login(user)), [True] * (issues + 1))
                self.assertEqual((laptop.me(), laptop.renew(), phone.me()), (200, 200, 401))

    def test_what_is_no_change_needs_no_node(self):
        with FakeNode() as node, node.outage():
            user = new_user()
            user.save()
            User.objects.only("email").get(pk=user.pk).save()
            user.set_password("rose")
            user.save(update_fields=["email"])
            with mock.patch.dict(os.environ, DJANGO_SUPERUSER_PASSWORD="rose"):
                call_command("createsuperuser", username="root", email="a@example.com", interactive=False, verbosity=0)
            User.objects.filter(username="root").delete()  # so that its id is free
            in_request(lambda: change(User.objects.create(username="registers", id=next(ids))))
            IN_CODE["unusable"](User.objects.create_user("has none", id=next(ids)))

    def test_the_first_password_of_a_new_user_needs_no_node(self):
        with FakeNode() as node, node.outage():
            change(User.objects.create_user("unusable", id=next(ids)))
            change(User.objects.create(username="plain", password="rose", id=next(ids)))
            change(User.objects.create_user("twice", password="rose", id=next(ids)))
            imported = User.objects.bulk_create([User(username=way, id=next(ids)) for way in ("save", "update", "get")])
            change(imported[0])
            IN_CODE["bulk_update"](imported[1])
            change(User.objects.get(username="get"))

    def test_a_receiver_may_set_the_first_password_before_revokd_hears_of_the_user(self):
        def receiver(instance, created, **_):
            if created:
                change(instance)

        signals.post_save.connect(receiver, User)
        self.addCleanup(signals.post_save.disconnect, receiver, User)
        signals.post_save.receivers.insert(0, signals.post_save.receivers.pop())
        with FakeNode() as node, node.outage():
            self.assertTrue(User.objects.create(username="plain", password="rose", id=next(ids)).check_password("rose"))

    def test_a_new_user_has_logins_to_end_once_any_instance_has_made_a_token(self):
        user = User.objects.create(username="plain", password="rose", id=next(ids))
        earlier = login(User.objects.get(pk=user.pk))
        change(user)
        self.assertEqual(active(earlier), [False])

    def test_another_process_may_have_logged_a_user_in(self):
        older = User.objects.get(pk=User.objects.create(username="empty", id=next(ids)).pk)
        gc.collect()
        for user in new_user(), older:
            earlier = in_another_process(user)
            change(user)
            self.assertEqual(active(earlier), [False], user)

    def test_the_first_password_of_a_user_who_may_have_tokens_is_a_change(self):
        by_sso = User.objects.get(pk=User.objects.create_user("sso", id=next(ids)).pk)
        by_link = User.objects.create(username="link", last_login=timezone.now(), id=next(ids))
        for user in by_sso, by_link, User.objects.create_user("new", id=next(ids)):
            earlier = login(user)
            change(user)
            self.assertEqual(active(earlier), [False], user)

    def test_an_assignment_after_a_hash_upgrade_is_a_change(self):
        user = User.objects.create(username="weak", password=make_password("tulip", salt="short"), id=next(ids))
        user.check_password("tulip")
        for _ in range(2):
            earlier, user.password = login(user), make_password("rose")
            user.save(update_fields=["password"])
            self.assertEqual(active(earlier), [False])

    def test_a_hash_upgrade_is_no_change(self):
        checks = [Browser]
        if hasattr(User, "acheck_password"):  # since Django 5.0
            checks.append(lambda user: async_to_sync(user.acheck_password)("tulip"))
        for check in checks:
            weak = make_password("tulip", salt="short")
            user = User.objects.create(username=uuid.uuid4().hex, password=weak, id=next(ids))
            earlier = login(user)
            check(user)
            self.assertNotEqual(User.objects.get(pk=user.pk).password, weak)
            self.assertEqual(active(earlier), [True])

    def test_a_hash_upgrade_is_no_change_however_the_model_saves_it(self):
        def with_a_timestamp(user, update_fields):
            save(user, update_fields={*update_fields, "last_login"})

        def by_update(user, **_):
            User.objects.filter(pk=user.pk).update(password=user.password)

        save = User.save
        for way in with_a_timestamp, by_update, lambda user, **_: (save(user), save(user)):
            user = weak_user()
            with FakeNode() as node, node.outage(), mock.patch.object(User, "save", way):
                self.assertTrue(User.objects.get(pk=user.pk).check_password(raw_password="tulip"))
            self.assertNotEqual(User.objects.get(pk=user.pk).password, user.password)

    def test_an_instance_from_before_an_upgrade_is_no_change_and_keeps_the_upgrade(self):
        stale = User.objects.get(pk=weak_user().pk)
        phone = Browser(stale)
        upgraded = User.objects.get(pk=stale.pk).password
        stale.save()
        self.assertEqual((phone.renew(), User.objects.get(pk=stale.pk).password), (200, upgraded))

    def test_an_outdated_hash_that_the_project_stores_on_purpose_is_a_change(self):
        def reloaded(user, former):
            user.refresh_from_db()
            user.password = former
            user.save()

        def from_another_database(user, _):
            user._state.db = "legacy"
            user.save(using="default")

        for way in reloaded, from_another_database, lambda user, _: user.save(update_fields=["password"]):
            user = User.objects.get(pk=weak_user().pk)
            change(User.objects.get(pk=user.pk))
            earlier, former = login(user), user.password
            way(user, former)
            self.assertEqual((active(earlier), User.objects.get(pk=user.pk).password), ([False], former))

    def test_a_backend_may_import_a_hash_and_let_django_upgrade_it(self):
        user = User.objects.get(pk=User.objects.create_user("lazy", id=next(ids)).pk)
        user.password = make_password("tulip", salt="short")
        with FakeNode() as node, node.outage():
            self.assertTrue(user.check_password("tulip"))
        self.assertTrue(User.objects.get(pk=user.pk).has_usable_password())

    def test_check_password_may_convert_a_foreign_hash_but_another_password_is_a_change(self):
        for stored, stays in ("crc32:7", True), (make_password("tulip"), False):
            earlier = login(user := User.objects.create(username=stored, password=stored, id=next(ids)))
            with mock.patch.object(base_user, "check_password", lambda *_, user=user: change(user)):
                user.check_password("rose")
            self.assertEqual(active(earlier), [stays])

    def test_a_login_with_an_outdated_hash_does_not_undo_a_change(self):
        user = weak_user()
        checks, saves = User.objects.get(pk=user.pk), User.objects.get(pk=user.pk)
        change(user)
        self.assertRaises(PermissionDenied, checks.check_password, "tulip")
        saves.save()
        self.assertTrue(User.objects.get(pk=user.pk).check_password("rose"))

    def test_a_login_that_saves_its_user_does_not_undo_a_change(self):
        def view():
            checked = auth.authenticate(username=user.username, password="tulip")
            in_request(lambda: change(user))
            checked.save()

        user = new_user()
        in_request(view)
        self.assertTrue(User.objects.get(pk=user.pk).check_password("rose"))

    def test_a_change_can_be_saved_again_after_a_rollback(self):
        def view():
            self.assertTrue(user.check_password("tulip"))
            user.set_password("rose")
            with contextlib.suppress(KeyError), transaction.atomic():
                user.save()
                user.save()
                raise KeyError
            user.save()

        user = User.objects.get(pk=new_user().pk)
        in_request(view)
        self.assertTrue(User.objects.get(pk=user.pk).check_password("rose"))

    def test_a_view_can_undo_its_own_change(self):
        def view():
            before = User.objects.get(pk=user.pk)
            self.assertTrue(user.check_password("tulip"))
            change(user)
            before.save()

        for user in new_user(), weak_user():
            in_request(view)
            self.assertTrue(User.objects.get(pk=user.pk).check_password("tulip"))

    def test_two_logins_may_upgrade_one_hash(self):
        earlier = login(user := weak_user())
        both = [User.objects.get(pk=user.pk) for _ in range(2)]
        self.assertEqual([one.check_password("tulip") for one in both] + active(earlier), [True] * 3)

    def test_an_instance_that_brings_a_former_password_back_is_a_change(self):
        stale = User.objects.get(pk=(user := new_user()).pk)
        change(user)
        earlier = login(user)
        stale.save()
        self.assertEqual(active(earlier), [False])

    def test_a_change_in_check_password_logs_out(self):
        def use_once(user, _):
            user.set_unusable_password()
            user.save()

        for spend in use_once, lambda user, _: change(user):
            earlier = login(user := new_user())
            with mock.patch.object(
                base_user, "check_password", lambda raw, *_, spend=spend, user=user: spend(user, raw)
            ):
                user.check_password("tulip")
            self.assertEqual(active(earlier), [False])

    def test_the_changes_of_a_transaction_wait_once_also_beside_a_rollback(self):
        with contextlib.suppress(KeyError), transaction.atomic():
            change(undone := new_user())
            raise KeyError
        users, later = [new_user() for _ in range(3)], login(undone)
        with transaction.atomic():
            for user in users:
                change(user)
            with contextlib.suppress(KeyError), transaction.atomic():
                change(new_user())
                raise KeyError
            time.sleep(1)  # It moves the clock past the first logouts.
            in_between = [*map(in_another_process, users)]
            self.sleep.reset_mock()
        waits = [call for call in self.sleep.call_args_list if call.args[0] > _transport._PROBE]
        self.assertEqual((len(waits), active(*in_between, later)), (1, [False] * 3 + [True]))

    def test_in_an_outage_the_password_stays(self):
        for name, way in IN_CODE.items():
            with self.subTest(name), FakeNode() as node, node.outage():
                user = new_user()
                self.assertRaises(Unavailable, way, user)
                self.assertTrue(User.objects.get(pk=user.pk).check_password("tulip"))

    def test_a_commit_ends_the_logins_of_other_requests_but_not_the_new_one(self):
        @transaction.atomic
        def view():
            before = login(user)
            change(user)
            with_old_password = in_request(lambda: login(user))
            new = login(User.objects.get(pk=user.pk))
            return before, with_old_password, new, new.access_token, tokens.AccessToken.for_user(user)

        user = new_user()
        self.assertEqual(active(*in_request(view)), [False, False, True, True, True])

    def test_the_former_id_is_logged_out(self):
        with mock.patch.object(tokens.api_settings, "USER_ID_FIELD", "username"):
            user = new_user()
            earlier, user.username = login(user), "renamed"
            change(user)
        self.assertEqual(active(earlier), [False])
