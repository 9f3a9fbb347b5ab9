"""The Django app. With "revokd.django" in INSTALLED_APPS, every token that SimpleJWT verifies is checked by revokd.

The calls that log out are in revokd.simplejwt.
"""
