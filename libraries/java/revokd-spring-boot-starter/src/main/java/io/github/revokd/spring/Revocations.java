package io.github.revokd.spring;

import io.github.revokd.Keyless;
import io.github.revokd.Revokd;
import io.github.revokd.RevokdException;
import io.github.revokd.Write;
import java.util.Collection;
import java.util.List;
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
    private final List<Token> ofClient;
    private final List<Token> tokens;
    private final Verification ofLogin;
    private final Verification ofOthers;
    private final List<Token> revoked = new CopyOnWriteArrayList<>();
    private final Map<Token, RevokdException.Refused> refusals = new ConcurrentHashMap<>();

    /** {@link InferredTokens#ofClient} explains the last two parameters. */
    Revocations(Revokd revokd, List<Token> found, Request request, boolean ownFilter, Collection<String> cookies) {
        this.revokd = revokd;
        this.request = request;
        login = found.stream().filter(token -> Token.parse(token.value()) != null).toList();
        ofClient = InferredTokens.ofClient(login, request, ownFilter, cookies);
        Stream<Token> ofUser = Logins.sent(request).stream().filter(token -> Unverified.sharesUser(token, login));
        tokens = Stream.of(login.stream(), ofClient.stream(), ofUser).flatMap(some -> some).distinct().toList();
        StatedLogout.limit(tokens.size());
        ofLogin = Verification.ofInferred(revokd, login, request);
        ofOthers = Verification.ofInferred(revokd, List.of(), request);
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
                if (verified.isEmpty() && tokens.size() == 1) {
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
        return verification(token).logOutAsync(verified -> verified.isEmpty() && tokens.size() == 1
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
                throw Keyless.advise(refusal, "name the user's cookies or headers in a RevokdLogoutHandler or"
                        + " RevokdServerLogoutHandler, with .verifiedBy(token -> ...)");
            }
        });
        Doubt.LOGOUT.warnIf(!refusals.isEmpty() || !tokens.containsAll(Logins.sent(request)));
    }

    /** Reports whether a refused token is the user's own, as with a second key for refresh tokens, and is valid. */
    private boolean continuesLogin(Token token) {
        return (Unverified.sharesUser(token, revoked) || InferredTokens.refresh(request).contains(token))
                && !Unverified.sharesSession(token, revoked) && !Unverified.expired(token);
    }

    private Verification verification(Token token) {
        return login.contains(token) ? ofLogin : ofOthers;
    }

    /** Among several, each token stands in for its refresh token, so that the node does not ask for that. */
    private Write write(Token token, Map<String, Boolean> verified) {
        return Verification.logout(token.value(), tokens.size() > 1 ? token.value() : null, verified);
    }
}
