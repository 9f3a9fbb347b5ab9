package io.github.revokd.spring;

import io.github.revokd.Keyless;
import io.github.revokd.RevokdException;
import java.util.List;

/** The revocations of one logout. Its request may have JWTs of other issuers too, which a node refuses. */
final class Revocations {
    private int spare;

    /** With required, the logout fails if the node refuses every token. */
    Revocations(List<Token> tokens, boolean required) {
        spare = tokens.size() - (required ? 1 : 0);
    }

    /** Throws unless the logout can do without that token. */
    void refused(RevokdException.Refused refusal) {
        if (refusal.status() != 400 || spare == 0) {
            throw Keyless.advise(refusal, "name the user's cookies or headers in a RevokdLogoutHandler or"
                    + " RevokdServerLogoutHandler, with .verifiedBy(token -> ...)");
        }
        spare--;
        Doubt.LOGOUT.warnIf(true);
    }
}
