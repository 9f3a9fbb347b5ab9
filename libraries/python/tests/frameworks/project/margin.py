"""What only a real node shows of a project whose tokens name their issuer."""

import json
import os
import time
from unittest import mock

import jwt
from django.contrib.auth.models import User
from django.db import transaction
from django.http import JsonResponse
from django.test import TransactionTestCase
from passwords import IN_CODE, behind_login, change, in_another_process, login, new_user
from rest_framework_simplejwt import state, tokens
from suite import Browser, active, in_request

from revokd import simplejwt
from revokd._driver import Driver


class WithIssuer(TransactionTestCase):
    def setUp(self):
        for patch in (
            mock.patch.object(tokens.api_settings, "ISSUER", "shop"),
            mock.patch.object(state.token_backend, "issuer", "shop"),
        ):
            patch.start()
            self.addCleanup(patch.stop)


class Margin(WithIssuer):
    def test_a_login_that_signs_a_second_after_the_commit_ends_and_the_next_works(self):
        def in_transaction(user):
            with transaction.atomic():
                change(user)
                change(new_user())

        def with_new_tokens(user):
            view = transaction.atomic(lambda: change(user) or JsonResponse(str(login(user)), safe=False))
            self.assertEqual(active(json.loads(in_request(view).content)), [True])

        def by_the_user(user):
            behind_login(browser := Browser(user), lambda request: change(request.user))
            self.assertEqual((browser.me(), browser.renew()), (200, 200))

        async def sleep(driver, seconds):
            await original(driver, seconds)
            if seconds == 1:
                self.assertFalse(transaction.get_connection().in_atomic_block)
                self.assertTrue(User.objects.get(pk=user.pk).check_password("rose"))
                slow.append(in_another_process(user))

        original = Driver.sleep
        for way in change, IN_CODE["update"], in_transaction, with_new_tokens, by_the_user:
            slow, user = [], new_user()
            with self.subTest(way), mock.patch.object(Driver, "sleep", sleep):
                way(user)
                self.assertEqual(active(*slow, in_another_process(user)), [False, True])


class TwoIssuers(WithIssuer):
    def test_each_write_by_id_reaches_only_the_issuer_of_the_project(self):
        def with_new_tokens(user):
            in_request(transaction.atomic(lambda: change(user) or login(user)))

        for write in change, with_new_tokens, simplejwt.logout_user, simplejwt.block_user:
            simplejwt.client.cache_clear()
            own = login(user := new_user())
            claims = {"iss": "blog", "user_id": str(user.pk), "iat": int(time.time()), "exp": own["exp"]}
            write(user)
            self.assertEqual(active(own, jwt.encode(claims, os.environ["JWT_SECRET"][::-1])), [False, True], write)
        simplejwt.unblock_user(user)
        self.assertEqual(active(own), [True])


class OneIssuer(WithIssuer):
    def test_an_operator_and_the_adapter_lift_the_blocks_of_each_other(self):
        user = new_user()
        simplejwt.client().block(user=user.pk)
        simplejwt.unblock_user(user)
        self.assertEqual(active(login(user)), [True])
        simplejwt.block_user(user)
        simplejwt.client().unblock(user=user.pk)
        self.assertEqual(active(login(user)), [True])

    def test_a_reset_reaches_the_tokens_of_all_issuers_that_the_node_takes_for_one(self):
        user = new_user()
        others = [{"user_id": str(user.pk), "iat": int(time.time()), **iss} for iss in ({}, {"iss": "blog"})]
        change(user)
        self.assertEqual([simplejwt.client().check_claims(claims).kind for claims in others], ["revoked"] * 2)
