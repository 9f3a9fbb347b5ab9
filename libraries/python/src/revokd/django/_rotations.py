"""The rows of the app token_blacklist that a rotation leaves."""

import contextlib
from datetime import timedelta
from typing import Any

from django.conf import settings
from django.contrib.auth import get_user_model
from django.db import IntegrityError, router, transaction
from django.utils import timezone
from rest_framework_simplejwt.settings import api_settings
from rest_framework_simplejwt.token_blacklist.models import BlacklistedToken, OutstandingToken
from rest_framework_simplejwt.utils import datetime_from_epoch

ENABLED = "rest_framework_simplejwt.token_blacklist" in settings.INSTALLED_APPS  # SimpleJWT's own condition


def outstand(token: Any, text: str) -> Any:
    """Is Token.outstand, which SimpleJWT has only since 5.5."""
    users = get_user_model().objects.filter(**{api_settings.USER_ID_FIELD: token.get(api_settings.USER_ID_CLAIM)})
    times = {"created_at": token.current_time, "expires_at": datetime_from_epoch(token["exp"])}
    defaults = {"user": users.first, "token": text, **times}
    return OutstandingToken.objects.get_or_create(jti=token[api_settings.JTI_CLAIM], defaults=defaults)[0]


def replace(token: Any, old: str, new: str) -> None:
    """for_user stores a token before the view can give it another sid. Blacklisting that row would end no session."""
    OutstandingToken.objects.filter(jti=token.get(api_settings.JTI_CLAIM), token=old).update(token=new)


def blacklist(token: Any, text: str, grace: float) -> None:
    """Dates the row at the end of the grace period, which tells it from a row that something else has written."""
    row = BlacklistedToken(token=outstand(token, text), blacklisted_at=timezone.now() + timedelta(seconds=grace))
    database = router.db_for_write(BlacklistedToken)
    with contextlib.suppress(IntegrityError), transaction.atomic(database):  # Another tab was first.
        row.save_base(raw=True, using=database)  # A raw save keeps the date, and ends no session.


def in_grace(token: Any, grace: float) -> bool:
    now = timezone.now()
    period = (now, now + timedelta(seconds=2 * grace))  # The writer's clock may be ahead.
    rows = BlacklistedToken.objects.filter(token__jti=token[api_settings.JTI_CLAIM], blacklisted_at__range=period)
    return bool(rows.exists())
