package io.github.revokd.spring;

import java.util.List;
import java.util.Objects;
import java.util.Optional;
import java.util.regex.Pattern;
import java.util.stream.Stream;
import org.springframework.security.authentication.AnonymousAuthenticationToken;
import org.springframework.security.core.Authentication;
import org.springframework.util.ClassUtils;

/** Finds the token behind an Authentication. Converters and filters of the application often drop it. */
final class Logins {
    private static final boolean JOSE =
            ClassUtils.isPresent("org.springframework.security.oauth2.jwt.Jwt", Logins.class.getClassLoader());
    /** Applications have schemes of their own, and many cut off seven characters without looking at the last. */
    private static final Pattern BETWEEN_TOKENS = Pattern.compile("^(?i:bearer)(?:(?=e[wy])|.)|[\\s,]+");

    private Logins() { }

    /** Returns the tokens of a request's user that no verifier has checked. */
    static List<Token> unchecked(Authentication user, Request request) {
        Token allowed = request.allowed;
        List<Token> tokens = tokens(user, request);
        // A token that was given to accepts may be a device's, while the header has authenticated the user.
        boolean doubtful = allowed != null && allowed == request.accepted && !tokens.isEmpty() && jwt(user) == null;
        return (doubtful ? Stream.concat(tokens.stream(), guess(request).stream()) : tokens.stream())
                .filter(token -> token.signed() || token.claims() != null)
                .filter(token -> token != request.login() && !token.equals(allowed))
                .filter(token -> !request.active.contains(token)).toList();
    }

    /** Returns the unchecked tokens by which a filter of the application's own may have authenticated this user. */
    static Stream<Token> candidates(Authentication user, Request request) {
        Stream<Token> others = request.allowed == null && lacksToken(user, request) ? sent(request) : Stream.empty();
        return Stream.concat(unchecked(user, request).stream(), others).distinct();
    }

    /** Warns if a token that no check covers may have authenticated this user. */
    static void warn(Authentication user, Request request) {
        if (request.allowed != request.accepted || !lacksToken(user, request)) {
            return;
        }
        Doubt.NO_TOKEN.warnIf(() -> request.ownLogin && request.allowed == null && request.active.isEmpty()
                && request.hidden.isEmpty());
        Doubt.OTHER_TOKEN.warnIf(() -> sent(request).anyMatch(token -> !request.active.contains(token)
                && !token.equals(request.allowed) && !guess(request).contains(token)));
    }

    /** Returns the tokens that the logout of an authenticated request revokes. */
    static List<Token> toLogOut(Authentication user, Request request) {
        return request.active.isEmpty() ? tokens(user, request) : preferHeader(request.active, request);
    }

    /** Beside a token in Authorization, another may be that of a service, which all users share. */
    static List<Token> preferHeader(List<Token> tokens, Request request) {
        List<Token> preferred = inHeader(request).stream().filter(tokens::contains).toList();
        Doubt.LOGOUT.warnIf(() -> !preferred.isEmpty() && !preferred.containsAll(tokens));
        return preferred.isEmpty() ? tokens : preferred;
    }

    /** Returns the JWTs in the headers, the cookies and the query. */
    static Stream<Token> sent(Request request) {
        return Stream.concat(inHeader(request).stream(), request.sent.get().flatMap(Token::findAll)).distinct();
    }

    static boolean isUser(Authentication user) {
        return user != null && !(user instanceof AnonymousAuthenticationToken);
    }

    /** Returns the tokens of a request's user. Only a header Authorization can have more than one. */
    private static List<Token> tokens(Authentication user, Request request) {
        if (!isUser(user)) {
            return List.of();
        }
        Token token = Optional.ofNullable(jwt(user)).or(() -> Optional.ofNullable(request.login()))
                .orElseGet(() -> credentials(user, request));
        if (token != null) {
            return List.of(token);
        }
        // Beside a checked token, the header may be that of a proxy.
        return request.allowed == null ? guess(request) : List.of(request.allowed);
    }

    static List<Token> inHeader(Request request) {
        return Stream.ofNullable(request.authorization).flatMap(BETWEEN_TOKENS::splitAsStream).map(Token::parse)
                .filter(Objects::nonNull).toList();
    }

    /** Returns the token of the user's Jwt, or null. */
    static Token jwt(Authentication user) {
        if (!JOSE) {
            return null;
        }
        Token token = Jwts.token(user.getCredentials());
        return token == null ? Jwts.token(user.getPrincipal()) : token;
    }

    /** A rejected token in Authorization counts as the login, unless a filter has made do with an active one. */
    private static List<Token> guess(Request request) {
        boolean other = request.ownLogin && (request.allowed != null || !request.active.isEmpty());
        return inHeader(request).stream().filter(token -> !other || !request.hidden.rejected(token)).toList();
    }

    static boolean lacksToken(Authentication user, Request request) {
        return isUser(user) && jwt(user) == null && credentials(user, request) == null;
    }

    /** An HTTP session may keep a token that has long expired, or one for a backend. So the client must send it. */
    private static Token credentials(Authentication user, Request request) {
        Token token = Token.parse(user.getCredentials());
        return token != null && request.sent.get().anyMatch(text -> text.contains(token.value())) ? token : null;
    }
}
