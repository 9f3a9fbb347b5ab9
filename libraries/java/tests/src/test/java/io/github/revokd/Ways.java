package io.github.revokd;

import java.util.List;
import java.util.Map;
import java.util.concurrent.atomic.AtomicInteger;
import org.springframework.http.ResponseEntity;
import org.springframework.security.authentication.AbstractAuthenticationToken;
import org.springframework.security.authentication.LockedException;
import org.springframework.security.authentication.UsernamePasswordAuthenticationToken;
import org.springframework.security.oauth2.core.DefaultOAuth2AuthenticatedPrincipal;
import org.springframework.security.oauth2.core.OAuth2AuthenticatedPrincipal;
import org.springframework.security.oauth2.jwt.Jwt;
import org.springframework.security.oauth2.jwt.JwtException;
import org.springframework.security.oauth2.jwt.NimbusJwtDecoder;
import org.springframework.security.oauth2.server.resource.introspection.BadOpaqueTokenException;

/** What the servlet and the reactive table of {@link WaysTest} share. Each way has a path and a filter chain. */
final class Ways {
    /** Takes the place of Authorization, so that the last filter cannot find the token by itself. */
    static final String HEADER = "X-Token";
    /** The filters that verify a token by themselves, and differ in how they name it. */
    static final List<String> FILTERS = List.of("accepts", "credentials", "unnamed", "stated");
    static final AtomicInteger VERIFIED = new AtomicInteger();

    private Ways() { }

    /** Stands for encryption: five parts, of which only {@link #decode} makes sense. */
    static String encrypt(String token) {
        return token + ".x.y";
    }

    static Jwt decode(String token) {
        if (token.equals("mock")) { // as the mocked decoder of an application's test answers
            return Jwt.withTokenValue(token).header("alg", "none").subject("ann").build();
        }
        VERIFIED.incrementAndGet();
        if (token.endsWith(".crash")) {
            throw new IllegalStateException("a bug of the application");
        }
        Jwt jwt = NimbusJwtDecoder.withSecretKey(Node.KEY).build().decode(token.replaceFirst("\\.x\\.y$", ""));
        return new Jwt(token, jwt.getIssuedAt(), jwt.getExpiresAt(), jwt.getHeaders(), jwt.getClaims());
    }

    /** Stands for a verifier that the starter does not know, such as jjwt. */
    static boolean verifies(String token) {
        try {
            return token != null && decode(token) != null;
        } catch (JwtException invalid) {
            return false;
        }
    }

    static OAuth2AuthenticatedPrincipal introspect(String token) {
        if (token.startsWith("ey") && !verifies(token)) {
            throw new BadOpaqueTokenException("not active");
        }
        return new DefaultOAuth2AuthenticatedPrincipal(Map.of("sub", "ann"), List.of());
    }

    /** The handler of a public route, with a status of its own. */
    static ResponseEntity<String> open(String token, String body) {
        return ResponseEntity.badRequest().body(token + " " + body);
    }

    /** Many converters put a user of the application in the place of the token. */
    static AbstractAuthenticationToken drop(Jwt verified) {
        if (verified.hasClaim("locked")) {
            throw new LockedException("the converter rejects this user");
        }
        return user(null);
    }

    static AbstractAuthenticationToken user(String credentials) {
        return new UsernamePasswordAuthenticationToken("ann", credentials, List.of());
    }
}
