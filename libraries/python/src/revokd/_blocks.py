"""Blocks of a framework's users."""

import re
from datetime import datetime

from ._client import Revokd
from ._results import Receipt, Refused
from ._writes import Id, Reason, for_who

_XML = "http://schemas.xmlsoap.org/ws/2005/05/identity/claims/"
# By a node's default rule, the first of these is the user of a token without sub. See docs/api/who.md.
USER_FALLBACKS = f"""user_id userId uid _id id /user/id /user/_id nameid {_XML}nameidentifier username unique_name
    {_XML}name email userID UserId UserID userid /data/user/id /https:~1~1hasura.io~1jwt~1claims/x-hasura-user-id
    user_name userName Username""".split()
# Only the message of the note several_claims has these names.
_PASSED_OVER = re.compile(r"the user was matched by (.+?), and not by (.+?), which")


def write(revokd: Revokd, method: str, user: Id, claim: str, reason: Reason | None, until: datetime | None) -> Receipt:
    """Sends Block or Unblock, and raises Refused unless the node finds users in the framework's claim.

    A match on that claim would fit any node. But an operator's `revokd unblock --user` would leave it in force.
    """
    [body] = for_who({"user": user}, reason, until)
    cure = f"start it with --user-claim {claim} (user_claim in an issuers file), and repeat the call"
    try:
        receipt = revokd.write(method, body)
    except Refused as refused:
        if refused.kind == "void":  # The node cannot know which claim is meant.
            refused.args = (f"{refused}. The tokens have the user in {claim}. If the node looks elsewhere, {cure}",)
        raise
    if other := _used_instead(claim, receipt):
        raise Refused(
            f"the tokens have the user in {claim}, but the node has applied this {method.lower()} to {other}: {cure}",
            "failed_precondition",
            "void",
        )
    return receipt


def _used_instead(claim: str, receipt: Receipt) -> str | None:
    """Returns the claims that the node has taken for the user, unless the framework's claim counts."""
    used = receipt.answer.get("rule", {}).get("claims")  # missing if the block had ended already
    if used is None or claim in used:
        return None
    if "sub" not in used or claim not in USER_FALLBACKS:
        return ", ".join(used)
    for note in receipt.notes:  # A fallback counts unless the tokens also have a claim that comes before it.
        if (found := _PASSED_OVER.search(note.message)) and claim in found[2].split(" or "):
            return found[1]
    return None
