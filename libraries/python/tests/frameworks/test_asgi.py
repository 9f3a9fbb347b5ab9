"""What the adapters on Starlette share."""

import pytest

from revokd import Unknown, _asgi


@pytest.mark.parametrize(("cause", "retry"), [("unanswered", "1"), ("lifetime", None)])
def test_only_a_fault_that_can_pass_has_retry_after(cause, retry):
    response = _asgi.response(Unknown("", cause))
    assert (response.status_code, response.headers.get("Retry-After")) == (503, retry)
