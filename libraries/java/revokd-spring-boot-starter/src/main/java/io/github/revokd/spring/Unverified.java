package io.github.revokd.spring;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.util.Base64;
import java.util.Collection;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.function.Function;
import org.springframework.boot.json.JsonParser;
import org.springframework.boot.json.JsonParserFactory;

/** The claims of tokens that nobody may have verified yet. They only choose what a node gets to verify. */
final class Unverified {
    private static final JsonParser JSON = JsonParserFactory.getJsonParser();
    /** The claims in which a node looks by default. */
    private static final List<String> SESSION = List.of("sid", "session_id", "session_state", "origin_jti", "sessionId",
            "sessionID", "SessionId", "sessionid", "sessionHandle");

    private Unverified() { }

    /** Returns a claim as text, or null if it is missing or empty. */
    static String claim(Token token, String name) {
        Object value = claims(token).get(name);
        return value == null || value.equals("") ? null : value.toString();
    }

    static boolean hasSession(Token token) {
        return SESSION.stream().anyMatch(name -> claim(token, name) != null);
    }

    static boolean expired(Token token) {
        return claims(token).get("exp") instanceof Number exp && exp.longValue() < System.currentTimeMillis() / 1000;
    }

    static boolean sharesUser(Token token, Collection<Token> others) {
        return shares(token, others, one -> claim(one, "sub"));
    }

    static boolean sharesSession(Token token, Collection<Token> others) {
        return shares(token, others, one -> SESSION.stream().map(name -> claim(one, name)).filter(Objects::nonNull)
                .findFirst().orElse(null));
    }

    /** The same id at another issuer is somebody else's. Refresh tokens often have no iss. */
    private static boolean shares(Token token, Collection<Token> others, Function<Token, String> id) {
        String own = id.apply(token);
        String issuer = claim(token, "iss");
        return own != null && others.stream().filter(other -> own.equals(id.apply(other)))
                .map(other -> claim(other, "iss")).anyMatch(iss -> iss == null || issuer == null || iss.equals(issuer));
    }

    private static Map<String, Object> claims(Token token) {
        try {
            String payload = new String(Base64.getUrlDecoder().decode(token.value().split("\\.", -1)[1]), UTF_8);
            return Objects.requireNonNullElse(JSON.parseMap(payload), Map.of());
        } catch (IllegalArgumentException | IndexOutOfBoundsException unreadable) {
            return Map.of();
        }
    }
}
