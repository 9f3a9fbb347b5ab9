"""These tests run beside a node whose key rejects the project's tokens, which may be a partner's."""

from types import SimpleNamespace

from keyless import Logins
from rest_framework.exceptions import APIException
from rest_framework_simplejwt import tokens
from suite import Browser, active

from revokd import Refused, simplejwt, verified


class OtherKey(Logins):
    def test_only_the_marker_overrules_the_key(self):
        (access, refresh), other = self.login(), self.login()
        request = SimpleNamespace(auth=tokens.AccessToken(access))
        for call in simplejwt.end_session, simplejwt.logout, simplejwt.logout_everywhere:
            self.assertRaises(Refused, call, request, refresh)
        self.assertRaises(Refused, simplejwt.logout_other_devices, request)
        self.assertEqual(active(access, refresh, *other), [True] * 4)

        simplejwt.client().logout(verified(request.auth.token), verified(refresh))
        self.assertEqual(active(access, refresh, *other), [False, False, True, True])

    def test_no_inferred_logout_or_renewal_overrules_the_key(self):
        made, browser = tokens.RefreshToken.for_user(self.user), Browser(self.user)
        self.assertRaises(APIException, made.blacklist)
        thief = browser.stolen()
        self.assertEqual(browser.renew(), 503)
        self.assertNotEqual(browser.post("/logout/").status_code, 200)
        self.assertEqual((active(made), thief.me()), ([True], 200))
