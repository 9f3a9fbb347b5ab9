package io.github.revokd.spring;

import io.github.revokd.RevokdException;
import io.github.revokd.Verdict;
import java.util.ArrayList;
import java.util.List;
import org.springframework.security.core.Authentication;

/**
 * One run of a filter of the application's own. Such a filter seldom says which token it has verified, so each is
 * checked. If one is rejected, the filter runs again without it. A login by other means then succeeds again.
 */
final class OwnLogin {
    private final Request request;
    private final OwnLogin earlier;
    private final List<Token> active = new ArrayList<>();
    private volatile boolean named; // The user has the token, so it was no guess.
    private volatile boolean again;

    /** earlier is the void run before this one, or null. */
    OwnLogin(Request request, OwnLogin earlier) {
        this.request = request;
        this.earlier = earlier;
    }

    /** Returns the tokens to check for the user that the filter has set. */
    List<Token> candidates(Authentication user) {
        named = !Logins.lacksToken(user, request);
        return Logins.candidates(user, request).filter(token -> token.signed() && Token.parse(token.value()) != null)
                .filter(token -> request.hidden.shows(token.value())).toList();
    }

    void judge(Token token, Verdict verdict) {
        try {
            verdict.allow();
            active.add(token);
        } catch (RevokdException rejection) {
            reject(token, rejection);
        }
    }

    void reject(Token token, RevokdException rejection) {
        request.hidden.add(token, rejection);
        // A proxy's token that is always unknown must not turn the 401 of a revoked one into 503.
        if (!again || rejection.temporary() || request.rejected.status() != 401 && !request.rejected.temporary()) {
            request.rejected = rejection;
        }
        again = true;
    }

    /** Reports whether the run is void. */
    boolean again() {
        return again;
    }

    /** Lets the request go on. The user is null if the filter has set none. */
    void finish(Authentication user) {
        if (!Logins.isUser(user)) {
            // In an outage a public route must not take the user for logged out.
            if (earlier != null && request.rejected.temporary()) {
                throw request.rejected;
            }
            return;
        }
        if (earlier != null && earlier.named && active.isEmpty() && request.allowed == null) {
            throw request.rejected; // The filter may have remembered the user.
        }
        request.ownLogin = true;
        request.active = active.isEmpty() ? request.active : active;
        if (earlier != null) {
            request.rejected = null;
            request.hidden.showForeign();
        }
    }
}
