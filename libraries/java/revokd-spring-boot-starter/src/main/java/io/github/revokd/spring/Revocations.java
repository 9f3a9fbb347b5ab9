package io.github.revokd.spring;

import io.github.revokd.Keyless;
import io.github.revokd.Revokd;
import io.github.revokd.RevokdException;
import io.github.revokd.Write;
import java.util.Collection;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.stream.Stream;

/** The revocations of one inferred logout. Its request may have JWTs of other issuers too, which a node refuses. */
final class Revocations {
    private final Revokd revokd;
    private final Request request;
    private final List<Token> login;
    private final boolean onlySession;
    private final List<Token> refresh;
    private final List<Token> ofClient;
    private final List<Token> tokens;
    private final Verification ofLogin;
    private final Verification ofOthers;
    private final List<Token> revoked = new CopyOnWriteArrayList<>();
    private final Map<Token, RevokdException.Refused> refusals = new ConcurrentHashMap<>();

    /** With session, an HTTP session ends. {@link InferredTokens#ofClient} explains the last two parameters. */
    Revocations(Hooks hooks, List<Token> found, Request request, boolean session, boolean ownFilter,
            Collection<String> cookies) {
        revokd = hooks.revokd();
        this.request = request;
        Stream<Token> hidden = request.hidden.tokens().stream().map(Token::new);
        login = (found.isEmpty() && !session && !request.ownLogin ? hidden : found.stream())
                .filter(token -> Token.parse(token.value()) != null).distinct().toList();
        onlySession = session && (login.isEmpty() || !ownFilter);
        // Without a user to compare, only its name tells a refresh token from a gateway's token, which all users share.
        refresh = Logins.in(request, place -> !onlySession && place.toLowerCase(Locale.ROOT).contains("refresh"));
        List<Token> expired = login.isEmpty() && !session ? hooks.places.expired(request) : List.of();
        ofClient = InferredTokens.ofClient(login, request, ownFilter, cookies, refresh, expired);
        Stream<Token> ofUser = Logins.sent(request).stream().filter(token -> Unverified.sharesUser(token, login));
        tokens = session && !ownFilter ? login
                : Stream.of(login.stream(), ofClient.stream(), ofUser).flatMap(some -> some).distinct().toList();
        StatedLogout.limit(tokens.size());
        ofLogin = Verification.ofInferred(revokd, login, request);
        ofOthers = Verification.ofInferred(revokd, List.of(), request);
    }

    /** Is for a logout route from which the revoked login was hidden. */
    Revocations(Hooks hooks, Request request) {
        this(hooks, List.of(), request, false, false, List.of());
        // Without a session id, nothing leads to a refresh token in the body or in a database.
        Doubt.HIDDEN.warnIf(login.stream().noneMatch(Unverified::hasSession));
    }

    /** Returns the tokens in the order of their logouts. The logout filter and its event may both lead here. */
    List<Token> tokens() {
        return tokens.stream().filter(request.loggedOut::add).toList();
    }

    /** Another header may hold a gateway's token, which all users share. A forged login must not lead to that. */
    boolean due(Token token) {
        return login.contains(token) || ofClient.contains(token) || Unverified.sharesUser(token, revoked);
    }

    void revoke(Token token) {
        try {
            verification(token).logOut(verified -> {
                if (isPlain(token, verified)) {
                    revokd.logout(token.value());
                } else {
                    revokd.write(write(token, verified));
                }
            });
            revoked.add(token);
        } catch (RevokdException.Refused refusal) {
            refused(token, refusal);
        }
    }

    /** The caller passes a refusal to {@link #refused}. */
    CompletableFuture<?> revokeAsync(Token token) {
        return verification(token).logOutAsync(verified -> isPlain(token, verified)
                ? revokd.logoutAsync(token.value()) : revokd.writeAsync(write(token, verified)))
                .thenRun(() -> revoked.add(token));
    }

    /** It throws nothing yet, because an access token of a former key must not save the refresh token. */
    void refused(Token token, RevokdException.Refused refusal) {
        refusals.put(token, refusal);
    }

    /** Throws unless the logout can do without the refused tokens. needsLogin is false if an HTTP session ends. */
    void end(boolean needsLogin) {
        boolean noLogin = needsLogin && refusals.keySet().containsAll(login);
        refusals.forEach((token, refusal) -> {
            if (refusal.status() != 400 || noLogin && login.contains(token) || continuesLogin(token)) {
                throw Keyless.advise(refusal, advice(token));
            }
        });
        Doubt.LOGOUT.warnIf(!refusals.isEmpty() || !tokens.containsAll(Logins.sent(request)));
    }

    private String advice(Token refused) {
        return !request.hidden.shows(refused.value()) && !request.named.contains(refused)
                ? "call RevokdFilter.accepts or RevokdWebFilter.accepts after your filter has verified it"
                : "name the user's cookies or headers in a RevokdLogoutHandler or RevokdServerLogoutHandler, with"
                        + " .verifiedBy(token -> ...). If a route of yours revokes them, add its path to "
                        + Routes.BOTH_TOKENS;
    }

    /** Reports whether a refused token is the user's own, as with a second key for refresh tokens, and is valid. */
    private boolean continuesLogin(Token token) {
        return !onlySession && (Unverified.sharesUser(token, revoked) || refresh.contains(token))
                && !Unverified.sharesSession(token, revoked) && !Unverified.expired(token);
    }

    private Verification verification(Token token) {
        return login.contains(token) ? ofLogin : ofOthers;
    }

    private boolean isPlain(Token token, Map<String, Boolean> verified) {
        return verified.isEmpty() && tokens.size() == 1 && !request.verifiedAndHidden(token);
    }

    /** Among several, each token stands in for its refresh token, so that the node does not ask for that. */
    private Write write(Token token, Map<String, Boolean> verified) {
        return Verification.logout(token.value(), tokens.size() > 1 ? token.value() : null,
                request.verifiedAndHidden(token) ? Map.of(token.value(), false) : verified);
    }
}
