"""Blocks of a framework's users."""

from datetime import datetime

from ._client import Revokd
from ._results import Receipt, Refused
from ._writes import Id, Reason, for_who


def write(revokd: Revokd, method: str, user: Id, claim: str, reason: Reason | None, until: datetime | None) -> Receipt:
    """Sends Block or Unblock, and raises Refused unless the node finds users in the framework's claim.

    A match on that claim would fit any node. But an operator's `revokd unblock --user` would leave it in force.
    """
    [body] = for_who({"user": user}, reason, until)
    receipt = revokd.write(method, body)
    used = receipt.answer.get("rule", {}).get("claims")  # missing if the block had ended already
    # The default rule, which answers "sub", takes user_id first in a token without sub.
    if used is None or claim in used or (claim == "user_id" and "sub" in used):
        return receipt
    raise Refused(
        f"the tokens have the user in {claim}, but the node has applied this {method.lower()} to {', '.join(used)}: "
        f"start it with --user-claim {claim} (user_claim in an issuers file), and repeat the call",
        "failed_precondition",
        "void",
    )
