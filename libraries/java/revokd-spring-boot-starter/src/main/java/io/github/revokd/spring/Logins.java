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
        return (doubtful ? Stream.concat(tokens.stream(), inHeader(request).stream()) : tokens.stream())
                .filter(token -> token.signed() || token.claims() != null)
                .filter(token -> token != request.login() && !token.equals(allowed)).toList();
    }

    /** Returns the tokens of a request's user. Only a header Authorization can have more than one. */
    static List<Token> tokens(Authentication user, Request request) {
        if (user == null || user instanceof AnonymousAuthenticationToken) {
            return List.of();
        }
        Token token = Optional.ofNullable(jwt(user)).or(() -> Optional.ofNullable(request.login()))
                .orElseGet(() -> credentials(user, request));
        if (token != null) {
            return List.of(token);
        }
        // Beside a checked token, the header may be that of a proxy.
        return request.allowed == null ? inHeader(request) : List.of(request.allowed);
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

    /** An HTTP session may keep a token that has long expired, or one for a backend. So the client must send it. */
    private static Token credentials(Authentication user, Request request) {
        Token token = Token.parse(user.getCredentials());
        return token != null && request.sent.get().anyMatch(text -> text.contains(token.value())) ? token : null;
    }
}
