package io.github.revokd.spring;

import io.github.revokd.Keyless;
import io.github.revokd.Revokd;
import io.github.revokd.RevokdException;
import io.github.revokd.Verdict;
import io.github.revokd.Write;
import io.github.revokd.spring.fallback.Search;
import java.util.ArrayList;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.Function;
import java.util.function.Predicate;
import java.util.stream.Stream;
import org.springframework.security.core.Authentication;
import org.springframework.util.Assert;

/** The cookies and headers that a logout handler of type H names. Each method may be called more than once. */
abstract class StatedLogout<H> {
    static final String ADVICE = "add .verifiedBy(token -> ...) to the handler";

    private static final int MAX_TOKENS = 16;

    private final Set<String> accessPlaces = ConcurrentHashMap.newKeySet();
    private final Set<String> refreshPlaces = ConcurrentHashMap.newKeySet();
    private final List<Predicate<String>> verifiers = new CopyOnWriteArrayList<>();
    private final AtomicBoolean keyless = new AtomicBoolean();

    /** Names a cookie with the access token. */
    public H cookie(String name) {
        return add(accessPlaces, Request.COOKIE + " " + name);
    }

    /** Names a header with the access token, which may follow a scheme such as Bearer. */
    public H header(String name) {
        return add(accessPlaces, name.toLowerCase(Locale.ROOT));
    }

    /** Names a cookie with the refresh token. */
    public H refreshCookie(String name) {
        return add(refreshPlaces, Request.COOKIE + " " + name);
    }

    /** Names a header with the refresh token. */
    public H refreshHeader(String name) {
        return add(refreshPlaces, name.toLowerCase(Locale.ROOT));
    }

    /**
     * Adds a verifier for the named tokens. A token that it accepts is logged out even if the node has another key,
     * such as a former one. For one that only Spring Security's own decoder accepts, the node's key decides if it has
     * one. <b>It must return true only for a valid signature</b>, and should do so for an expired token too. It runs
     * only if the node cannot verify tokens, in another thread, and may block for up to 3 seconds.
     *
     * <p>An exception means false, unless a JwtDecoder throws it only because the token is expired or revoked. It
     * deletes no cookie unless it is a BadJwtException, or that of jjwt or java-jwt for a wrong signature.
     */
    public H verifiedBy(Predicate<String> verifier) {
        verifiers.add(Objects.requireNonNull(verifier, "verifier"));
        return self();
    }

    /** Anybody can send a logout, and each of its tokens costs a write. */
    static void limit(int tokens) {
        Assert.isTrue(tokens <= MAX_TOKENS, "a logout has at most " + MAX_TOKENS + " tokens");
    }

    /** Turns the inference off for a request, and returns its logouts. A browser may send two cookies of one name. */
    Logouts begin(Revokd revokd, Request request) {
        Assert.state(!accessPlaces.isEmpty() || !refreshPlaces.isEmpty(), "the logout names no cookie and no header");
        request.statedLogout = true;
        List<String> access = tokens(request, accessPlaces);
        List<String> refresh = tokens(request, refreshPlaces);
        List<String> named = Stream.concat(access.stream(), refresh.stream()).toList();
        limit(named.size());
        if (named.isEmpty()) {
            request.refuseIfUnchecked();
            Doubt.EMPTY_LOGOUT.warnIf(true);
        }

        List<Function<Map<String, Boolean>, Write>> writes = new ArrayList<>();
        for (int i = 0; i < Math.max(access.size(), refresh.size()); i++) {
            String refreshToken = i < refresh.size() ? refresh.get(i) : null;
            String token = i < access.size() ? access.get(i) : refreshToken;
            writes.add(verified -> Verification.logout(token, refreshToken, verified));
        }
        return new Logouts(writes, new Verification(revokd, named, request.handlerManagers, verifiers, keyless));
    }

    /** Each write is made from the tokens that the verification has accepted. */
    record Logouts(List<Function<Map<String, Boolean>, Write>> writes, Verification verification) { }

    /** Follows a success. It only warns, because a token that no handler names may be shared, and it does not wait. */
    void warnIfLoginSurvives(Revokd revokd, Authentication user, Request request) {
        List<Token> named = Stream.of(accessPlaces, refreshPlaces).flatMap(one -> tokens(request, one).stream())
                .map(Token::new).toList();
        List<Token> verified = Stream.ofNullable(Logins.isUser(user) ? Logins.named(user, request) : request.login)
                .filter(token -> token.signed() || token.claims() != null).toList();
        verified.stream().filter(token -> !named.contains(new Token(token.value()))) // It may share their session.
                .forEach(token -> token.checkAsync(revokd, request)
                        .thenAccept(verdict -> Doubt.VALID_LOGIN.warnIf(verdict.kind() == Verdict.Kind.ACTIVE, "has")));

        // A node learns from the claims of each check, so it must not see a token that nobody has verified.
        Doubt.VALID_LOGIN.warnIf(request.laterLogins.stream().limit(MAX_TOKENS)
                .filter(token -> !verified.contains(token) && !named.contains(token))
                .anyMatch(token -> !Unverified.sharesSession(token, named)), "may have");
    }

    /** Returns the cookies to delete after these refusals. They stay if a retry may work. */
    CompletableFuture<List<String>> deadCookies(
            Request request, Logouts logouts, List<RevokdException.Refused> refusals) {
        List<String> cookies = request.places().map(Map.Entry::getKey).distinct()
                .filter(place -> accessPlaces.contains(place) || refreshPlaces.contains(place))
                .filter(place -> place.startsWith(Request.COOKIE + " ")).map(place -> place.split(" ", 2)[1]).toList();
        if (cookies.isEmpty() || refusals.stream().anyMatch(refusal -> refusal.status() != 400)) {
            return CompletableFuture.completedFuture(List.of());
        }
        if (verifiers.isEmpty() && refusals.stream().noneMatch(Keyless::caused) && filtersReject(request)) {
            return CompletableFuture.completedFuture(cookies);
        }
        return logouts.verification().rejectsTheRest().thenApply(dead -> dead ? cookies : List.of());
    }

    /** A filter reads only the access token, and rejects an expired one whatever its key. */
    private boolean filtersReject(Request request) {
        List<Token> access =
                Logins.in(request, place -> accessPlaces.contains(place) && place.startsWith(Request.COOKIE + " "));
        return !access.isEmpty() && access.stream().noneMatch(Unverified::expired)
                && request.filtersReadCookies.getAsBoolean()
                && request.named.isEmpty() && !request.ownLogin && request.rejected == null;
    }

    private static List<String> tokens(Request request, Set<String> places) {
        return request.places().filter(place -> places.contains(place.getKey())).flatMap(Search::in)
                .filter(word -> Token.parse(word) != null).distinct().toList();
    }

    private H add(Set<String> places, String place) {
        places.add(place);
        return self();
    }

    @SuppressWarnings("unchecked") // H is the subclass.
    private H self() {
        return (H) this;
    }
}
