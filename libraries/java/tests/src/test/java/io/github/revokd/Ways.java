package io.github.revokd;

import java.util.List;
import java.util.Map;
import org.springframework.security.authentication.AbstractAuthenticationToken;
import org.springframework.security.authentication.UsernamePasswordAuthenticationToken;
import org.springframework.security.oauth2.core.DefaultOAuth2AuthenticatedPrincipal;
import org.springframework.security.oauth2.core.OAuth2AuthenticatedPrincipal;
import org.springframework.security.oauth2.jwt.Jwt;
import org.springframework.security.oauth2.jwt.NimbusJwtDecoder;

/** What the servlet and the reactive table of {@link WaysTest} share. Each way has a path and a filter chain. */
final class Ways {
    /** Takes the place of Authorization, so that the last filter cannot find the token by itself. */
    static final String HEADER = "X-Token";

    private Ways() { }

    /** Stands for encryption: five parts, of which only {@link #decode} makes sense. */
    static String encrypt(String token) {
        return token + ".x.y";
    }

    static Jwt decode(String token) {
        if (token.equals("mock")) { // as the mocked decoder of an application's test answers
            return Jwt.withTokenValue(token).header("alg", "none").subject("ann").build();
        }
        Jwt jwt = NimbusJwtDecoder.withSecretKey(Node.KEY).build().decode(token.replaceFirst("\\.x\\.y$", ""));
        return new Jwt(token, jwt.getIssuedAt(), jwt.getExpiresAt(), jwt.getHeaders(), jwt.getClaims());
    }

    static OAuth2AuthenticatedPrincipal introspect(String token) {
        return new DefaultOAuth2AuthenticatedPrincipal(Map.of("sub", "ann"), List.of());
    }

    /** Many converters put a user of the application in the place of the token. */
    static AbstractAuthenticationToken drop(Object verified) {
        return user(null);
    }

    static AbstractAuthenticationToken user(String credentials) {
        return new UsernamePasswordAuthenticationToken("ann", credentials, List.of());
    }
}
