package io.github.revokd.spring;

import java.util.function.BooleanSupplier;

/** What the starter cannot tell about a request. A process logs each once. */
enum Doubt {
    NO_TOKEN("a filter has authenticated a request in which no JWT was found. If it verifies one, that is not checked:"
            + " call RevokdFilter.accepts or revokd.allow"),
    OTHER_TOKEN("an authenticated request has a JWT that is unchecked or rejected. If it is the login, revoked tokens"
            + " are accepted: make it the user's credentials, or call RevokdFilter.accepts"),
    SESSION("the login of a JWT is also kept in an HTTP session, which no revocation ends:"
            + " set SessionCreationPolicy.STATELESS"),
    EMPTY_LOGOUT("a logout has revoked nothing, because its request had no JWT. If the login is in a cookie, let its"
            + " Path include the logout's"),
    LOGOUT("a logout has not revoked every JWT of its request. If one of those is the login, call revokd.logout");

    private final String message;
    private volatile boolean logged;

    Doubt(String message) {
        this.message = message;
    }

    void warnIf(BooleanSupplier applies) {
        if (!logged && applies.getAsBoolean()) {
            logged = true;
            System.getLogger("revokd").log(System.Logger.Level.WARNING, message);
        }
    }
}
