package io.github.revokd.spring;

import io.github.revokd.Revokd;
import io.github.revokd.RevokdException;
import io.github.revokd.Verdict;
import java.util.HashMap;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import org.springframework.security.authentication.AnonymousAuthenticationToken;
import org.springframework.security.core.Authentication;
import org.springframework.security.oauth2.jwt.BadJwtException;
import org.springframework.security.oauth2.jwt.Jwt;

/** The check of a Jwt that Spring Security has verified. The request is null outside of the library's filters. */
final class Jwts {
    /** A JWT begins with a brace in base64. Opaque tokens with two dots are none of the library's business. */
    private static final Pattern SIGNED_BEARER = Pattern.compile("(?i:Bearer) +(e[wy][^.]*\\.[^.]+\\.[^.]*)");
    /** A Jwt must have headers and claims, but a signed token is checked by its text. */
    private static final Map<String, Object> UNREAD = Map.of("unread", true);

    private Jwts() { }

    static void allow(Revokd revokd, Jwt jwt, Request request) {
        String after = request == null ? null : request.after;
        judge(jwt, request, signed(jwt)
                ? revokd.check(jwt.getTokenValue(), after) : revokd.checkClaims(claims(jwt), keyId(jwt), after));
    }

    static CompletableFuture<Jwt> allowAsync(Revokd revokd, Jwt jwt, Request request) {
        String after = request == null ? null : request.after;
        CompletableFuture<Verdict> check = signed(jwt) ? revokd.checkAsync(jwt.getTokenValue(), after)
                : revokd.checkClaimsAsync(claims(jwt), keyId(jwt), after);
        return check.thenApply(verdict -> judge(jwt, request, verdict));
    }

    /**
     * Returns the Jwt of an authentication if no decoder of the library has checked it, and otherwise null. A converter
     * may have dropped the Jwt. Then the header Authorization counts, whose check can only refuse the request.
     */
    static Jwt unchecked(Authentication authentication, String authorization, Request request) {
        if (authentication == null || authentication instanceof AnonymousAuthenticationToken) {
            return null;
        }
        Object allowed = request == null ? null : request.allowed;
        Object found = authentication.getCredentials() instanceof Jwt jwt ? jwt : authentication.getPrincipal();
        if (found instanceof Jwt jwt) {
            return allowed == jwt ? null : jwt;
        }
        if (allowed != null || authorization == null) { // Beside a checked token, the header may be that of a proxy.
            return null;
        }
        Matcher bearer = SIGNED_BEARER.matcher(authorization);
        return bearer.matches() ? new Jwt(bearer.group(1), null, null, UNREAD, UNREAD) : null;
    }

    /** Unknown stays what it is. As a JwtException, an application's catch would make 401 of it. */
    private static Jwt judge(Jwt jwt, Request request, Verdict verdict) {
        try {
            verdict.allow();
        } catch (RevokdException.Revoked | RevokdException.Expired denied) {
            if (request != null) {
                request.rejected = denied;
            }
            throw new BadJwtException(denied.publicMessage(), denied);
        }
        if (request != null) {
            request.allowed = jwt;
        }
        return jwt;
    }

    /**
     * The raw token decides, because Spring gives the inner header of a token that is signed and then encrypted. The
     * Jwt of Spring Security's jwt() post-processor has only claims, too.
     */
    private static boolean signed(Jwt jwt) {
        String token = jwt.getTokenValue();
        int second = token.indexOf('.', token.indexOf('.') + 1);
        return second > 0 && second == token.lastIndexOf('.');
    }

    private static Map<String, Object> claims(Jwt jwt) {
        Map<String, Object> claims = new HashMap<>(jwt.getClaims());
        // Spring makes up this iat for a token that has none. It would let the token pass a cutoff.
        if (jwt.getExpiresAt() != null && jwt.getExpiresAt().minusSeconds(1).equals(jwt.getIssuedAt())) {
            claims.remove("iat");
        }
        return claims;
    }

    private static String keyId(Jwt jwt) {
        return jwt.getHeaders().get("kid") instanceof String id ? id : null;
    }
}
