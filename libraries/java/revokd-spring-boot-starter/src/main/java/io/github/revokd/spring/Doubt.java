package io.github.revokd.spring;

import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;

/** What the starter cannot tell about a request. A process logs each once, for each value of its %s. */
enum Doubt {
    UNNAMED("a request is authenticated as a %s whose token nobody has named, so a revocation may not end that login."
            + " If it is a JWT, call RevokdFilter.accepts or RevokdWebFilter.accepts where you verify it"),
    HIDDEN("a revoked token was hidden from a public route. If that is a renewal or a logout that also takes a refresh"
            + " token, checks it, and trusts no claim of the old token, add its path to revokd.both-tokens."
            + " That needs a filter that calls accepts"),
    UNLISTED("a filter has let a request with a revoked token go on. If a logout route relies on that filter and needs"
            + " no login, list it in revokd.public-logouts. Otherwise set that to none"),
    EMPTY_LOGOUT("a logout has revoked nothing, because it has found no JWT. If the login is in a cookie, check its"
            + " name, and let its Path include the logout's"),
    VALID_LOGIN("a logout %s left its login valid, because the handler does not name the cookie or header of"
            + " that token. Add it to the RevokdLogoutHandler or RevokdServerLogoutHandler, unless users share that"
            + " token, as they do a gateway's"),
    LOGOUT("a logout has left a JWT valid that may be somebody else's. If it is the user's, name its cookie or header"
            + " in a RevokdLogoutHandler or RevokdServerLogoutHandler");

    private final String message;
    private final Set<String> logged = ConcurrentHashMap.newKeySet();

    Doubt(String message) {
        this.message = message;
    }

    void warnIf(boolean applies, String... values) {
        if (applies && logged.add(String.join(" ", values))) {
            System.getLogger("revokd").log(System.Logger.Level.WARNING, message.formatted((Object[]) values));
        }
    }
}
