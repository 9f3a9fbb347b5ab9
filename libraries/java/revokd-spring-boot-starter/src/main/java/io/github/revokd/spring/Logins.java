package io.github.revokd.spring;

import io.github.revokd.spring.fallback.Search;
import java.util.List;
import java.util.Objects;
import java.util.Optional;
import java.util.function.Predicate;
import java.util.stream.Stream;
import org.springframework.security.authentication.AnonymousAuthenticationToken;
import org.springframework.security.core.Authentication;
import org.springframework.util.ClassUtils;

/** Finds the token behind an Authentication. Converters and filters of the application often drop it. */
final class Logins {
    static final boolean JOSE =
            ClassUtils.isPresent("org.springframework.security.oauth2.jwt.Jwt", Logins.class.getClassLoader());

    private Logins() { }

    static boolean isUser(Authentication user) {
        return user != null && !(user instanceof AnonymousAuthenticationToken);
    }

    /** Returns the token that the user holds, or else one that has passed a verifier or accepts, or null. */
    static Token named(Authentication user, Request request) {
        Token passed = request.login == null ? request.allowed : request.login;
        return isUser(user) ? held(user, request).orElse(passed) : null;
    }

    /** An HTTP session may keep a token that has long expired, or one for a backend. So the client must send it. */
    static Optional<Token> held(Authentication user, Request request) {
        return Optional.ofNullable(jwt(user)).or(() -> Optional.ofNullable(Token.parse(user.getCredentials()))
                .filter(token -> request.sent().anyMatch(part -> part.getValue().contains(token.value()))));
    }

    /** Returns the token of the user's Jwt, or null. */
    static Token jwt(Authentication user) {
        if (!JOSE) {
            return null;
        }
        Token token = Jwts.token(user.getCredentials());
        return token == null ? Jwts.token(user.getPrincipal()) : token;
    }

    /** Returns the signed JWTs in the headers, the cookies and the query. Nobody has verified them. */
    static List<Token> sent(Request request) {
        return signed(request.sent().flatMap(part -> Stream.concat(Search.inAuthorization(part), Search.in(part))));
    }

    static List<Token> inHeader(Request request) {
        return signed(request.sent().flatMap(Search::inAuthorization));
    }

    /** The places are keys of {@link Request#places}. */
    static List<Token> in(Request request, Predicate<String> places) {
        return signed(request.places().filter(place -> places.test(place.getKey())).flatMap(Search::in));
    }

    private static List<Token> signed(Stream<String> words) {
        return words.distinct().map(Token::parse).filter(Objects::nonNull).filter(Token::signed).toList();
    }

    /** Beside a token in Authorization, another may be that of a service, which all users share. */
    static List<Token> preferHeader(List<Token> tokens, Request request) {
        List<Token> preferred = inHeader(request).stream().filter(tokens::contains).toList();
        return preferred.isEmpty() ? tokens : preferred;
    }

    /** Reports whether the user has a login that no JWT or own filter has made, such as an HTTP session's. */
    static boolean inSession(Authentication user, Request request) {
        return isUser(user) && named(user, request) == null && !request.ownLogin;
    }

    static boolean isOf(Token token, Authentication user) {
        return user != null && user.getName() != null && user.getName().equals(Unverified.claim(token, "sub"));
    }
}
