package io.github.revokd;

/**
 * The test needs something that {@link FakeRevokd} does not imitate. It is an Error so that a filter which catches all
 * exceptions does not turn it into a 401.
 */
public final class NotImitatedError extends AssertionError {
    private static final long serialVersionUID = 1;

    NotImitatedError(String what) {
        super("FakeRevokd does not imitate " + what + ": test this against a real node");
    }
}
