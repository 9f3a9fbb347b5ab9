package io.github.revokd.spring;

import io.github.revokd.RevokdException;
import java.util.HashMap;
import java.util.Map;
import org.springframework.security.oauth2.jwt.BadJwtException;
import org.springframework.security.oauth2.jwt.Jwt;

/** What needs the jar spring-security-oauth2-jose, which not every application has. */
final class Jwts {
    private Jwts() { }

    /** Returns null for anything but a Jwt. */
    static Token token(Object verified) {
        if (!(verified instanceof Jwt jwt)) {
            return null;
        }
        Token token = new Token(jwt.getTokenValue());
        String keyId = jwt.getHeaders().get("kid") instanceof String id ? id : null;
        return token.signed() ? token : new Token(token.value(), claims(jwt), keyId);
    }

    static RuntimeException denial(RevokdException denied) {
        return new BadJwtException(denied.publicMessage(), denied);
    }

    /** Reports whether a test has made up this Jwt. The test double learns of it only just before the last filter. */
    static boolean mock(Jwt jwt) {
        return jwt.getIssuedAt() == null && jwt.getExpiresAt() == null && !jwt.getTokenValue().contains(".");
    }

    private static Map<String, Object> claims(Jwt jwt) {
        Map<String, Object> claims = new HashMap<>(jwt.getClaims());
        // Spring makes up this iat for a token that has none. It would let the token pass a cutoff.
        if (jwt.getExpiresAt() != null && jwt.getExpiresAt().minusSeconds(1).equals(jwt.getIssuedAt())) {
            claims.remove("iat");
        }
        return claims;
    }
}
