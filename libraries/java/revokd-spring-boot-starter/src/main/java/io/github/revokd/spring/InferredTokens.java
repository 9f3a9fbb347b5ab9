package io.github.revokd.spring;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.util.Base64;
import java.util.Collection;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.stream.Stream;
import org.springframework.boot.json.JsonParser;
import org.springframework.boot.json.JsonParserFactory;

/** What an inferred logout revokes beside the login, such as a refresh token. */
final class InferredTokens {
    private static final JsonParser JSON = JsonParserFactory.getJsonParser();

    private InferredTokens() { }

    /** For an authenticated request. Without accepts, the login has all tokens that the search has found. */
    static List<Token> beside(List<Token> login, Request request) {
        return beside(login, request, request.ownLogin && request.accepted != null, List.of());
    }

    /**
     * Returns nothing unless the login may be that of an own filter, and warns of a JWT that stays valid. The login
     * may be empty. setCookies has the response's headers Set-Cookie.
     */
    static List<Token> beside(List<Token> login, Request request, boolean ownFilter, Collection<String> setCookies) {
        List<Token> others = ownFilter ? ofUser(login, request, setCookies) : List.of();
        Doubt.LOGOUT.warnIf(Logins.sent(request).stream().anyMatch(
                token -> !login.contains(token) && !others.contains(token) && request.hidden.shows(token.value())));
        return others;
    }

    /** Leaves out what may be somebody else's: a gateway's token, which all users share, or a second account's. */
    private static List<Token> ofUser(List<Token> login, Request request, Collection<String> setCookies) {
        List<Token> inHeader = Logins.inHeader(request);
        if (!Collections.disjoint(login, inHeader)) { // See Logins.preferHeader.
            return List.of();
        }

        List<String> cookies = setCookies.stream().map(line -> Request.COOKIE + " " + line.split("=")[0]).toList();
        List<Token> deleted = Logins.in(request, cookies::contains);
        List<Token> outsideHeaders = Logins.in(request, place -> place.contains(" "));
        List<String> users = Stream.concat(login.stream(), deleted.stream()).map(InferredTokens::subject)
                .filter(Objects::nonNull).toList();

        return Logins.sent(request).stream().filter(token -> !login.contains(token) && !inHeader.contains(token))
                .filter(token -> users.isEmpty() || subject(token) == null ? outsideHeaders.contains(token)
                        : users.contains(subject(token))).toList();
    }

    /** The node verifies the token. */
    private static String subject(Token token) {
        return unverifiedClaim(token, "sub");
    }

    /** Returns a claim as text, or null. */
    static String unverifiedClaim(Token token, String name) {
        try {
            String payload = new String(Base64.getUrlDecoder().decode(token.value().split("\\.", -1)[1]), UTF_8);
            Map<String, Object> claims = JSON.parseMap(payload);
            return claims == null ? null : Objects.toString(claims.get(name), null);
        } catch (IllegalArgumentException | IndexOutOfBoundsException unreadable) {
            return null;
        }
    }

    /**
     * Returns what the logout of one token passes as its refresh token, or null. If there are several tokens, each gets
     * a logout of its own, and stands in for its refresh token so that the node does not ask for that.
     */
    static String refreshFor(String token, List<Token> some, List<Token> rest) {
        return some.size() + rest.size() > 1 ? token : null;
    }
}
