package io.github.revokd.spring;

import io.github.revokd.RevokdException;
import io.github.revokd.Verdict;
import io.github.revokd.spring.fallback.Hidden;
import java.util.ArrayList;
import java.util.List;
import java.util.stream.Stream;
import org.springframework.security.core.Authentication;

/**
 * The check of a user that code of the application has set. If its named token is rejected, the request goes on
 * without that user. Without a named token each JWT of the request is checked, and if one is revoked the filter runs
 * again without it, so that a login by other means still succeeds.
 */
final class OwnLogin {
    /** The causes that tokens of other issuers have. With any other, a revocation may apply. */
    private static final List<String> FOREIGN = List.of("lifetime", "malformed");

    /** The revoked tokens that this run of the filter and the earlier ones have found. */
    final Hidden hidden;
    /** Why the user must not pass, or null. */
    volatile RevokdException rejection;
    /** Whether the application has named no token in this request. */
    volatile boolean searched;

    private final Places places;
    private final Request request;
    private volatile Token named;

    /** earlier is the void run before this one, or null. */
    OwnLogin(Hooks hooks, Request request, OwnLogin earlier) {
        places = hooks.places;
        this.request = request;
        hidden = new Hidden(new ArrayList<>(earlier == null ? List.of() : earlier.hidden.tokens()));
    }

    /** Returns the tokens to check for the user that a filter in a chain of Spring Security has set. */
    List<Token> behindFilter(Authentication user) {
        // The last filter checks the others: the test double learns of a mock only just before that.
        return unchecked(user, true).stream().filter(token -> Token.parse(token.value()) != null).toList();
    }

    void judge(Token token, Verdict verdict) {
        try {
            if (token == named) {
                token.judge(verdict, request, denied -> denied);
            } else {
                verdict.allow();
                request.found.add(token);
            }
        } catch (RevokdException why) {
            boolean outage = why.temporary() || verdict.cause().equals("unanswered");
            if (outage && (named == null || token == named)) {
                throw why; // A public route must not take the user for logged out.
            }
            boolean notRevoked = why instanceof RevokdException.Expired || FOREIGN.contains(verdict.cause());
            if (token == named || !notRevoked && !outage) {
                hidden.tokens().add(token.value());
                request.hideIfRevoked(token, why);
                request.rejected = why;
                rejection = why;
            }
        }
    }

    /** Returns the tokens to check for a user of such a filter, or else in the last filter. */
    List<Token> unchecked(Authentication user, boolean inChain) {
        if (!Logins.isUser(user)) {
            return List.of();
        }
        named = Logins.named(user, request);
        searched = named == null && request.named.isEmpty();
        Doubt.UNNAMED.warnIf(searched, user.getClass().getSimpleName());

        boolean noVerifier = request.allowed == request.accepted;
        if (named != null && (inChain || !request.ownLogin && noVerifier)) {
            places.learn(named, request);
        }

        // A filter that has found no other token may have remembered the user of a hidden one.
        boolean open = inChain || !request.ownLogin || searched && request.found.isEmpty();
        if (open && noVerifier && Logins.held(user, request).isEmpty()) {
            // A token that was given to accepts may be a device's, while the header has authenticated the user.
            // And an HTTP session may have kept the user of a token that accepts has just rejected.
            return (inChain && named == null ? Logins.sent(request) : Logins.inHeader(request)).stream()
                    .filter(token -> !request.named.contains(token) || !inChain && named == null)
                    .filter(token -> !hidden.tokens().contains(token.value())).toList();
        }
        return Stream.ofNullable(named).filter(token -> token.signed() || token.claims() != null)
                .filter(token -> token != request.login && !token.equals(request.allowed)).toList();
    }
}
