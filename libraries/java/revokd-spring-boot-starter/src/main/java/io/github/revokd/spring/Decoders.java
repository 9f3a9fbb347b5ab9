package io.github.revokd.spring;

import com.nimbusds.jwt.proc.DefaultJWTProcessor;
import io.github.revokd.RevokdException;
import java.util.List;
import java.util.function.Supplier;
import org.springframework.security.oauth2.jwt.BadJwtException;
import org.springframework.security.oauth2.jwt.JwtDecoder;
import org.springframework.security.oauth2.jwt.JwtValidationException;
import org.springframework.security.oauth2.jwt.ReactiveJwtDecoder;
import reactor.core.publisher.Mono;

/**
 * Asks the decoders of an authentication manager that are known to verify signatures: Spring Security's own. One of the
 * application's may only parse, as behind a gateway. This class needs the jar spring-security-oauth2-jose.
 */
final class Decoders {
    private Decoders() { }

    /** Reports whether such a decoder behind a part accepts the token. It may block, and does not ask revokd. */
    static boolean accept(Object part, String token) {
        if (part instanceof List<?> parts) {
            return parts.stream().anyMatch(one -> accept(one, token));
        }
        try {
            return part instanceof Checked ? accept(Internals.verifier(part), token)
                    : Internals.kinds(part).stream().anyMatch(kind -> acceptAs(kind, part, token));
        } catch (RuntimeException rejection) {
            return onlyEnded(rejection);
        }
    }

    /** Reports whether a decoder has accepted the signature, and objects only that the token is expired or revoked. */
    static boolean onlyEnded(RuntimeException rejection) {
        if (rejection instanceof JwtValidationException invalid) {
            return invalid.getErrors().stream()
                    .allMatch(error -> String.valueOf(error.getDescription()).startsWith("Jwt expired at "));
        }
        return rejection instanceof BadJwtException && rejection.getCause() instanceof RevokdException;
    }

    private static boolean acceptAs(String kind, Object part, String token) {
        return switch (kind) {
            case "ProviderManager" -> accept(Internals.get(part, "providers"), token);
            case "DelegatingReactiveAuthenticationManager" -> accept(Internals.get(part, "delegates"), token);
            case "ObservationAuthenticationManager", "ObservationReactiveAuthenticationManager" ->
                accept(Internals.get(part, "delegate"), token);
            case "JwtAuthenticationProvider", "JwtReactiveAuthenticationManager" ->
                accept(Internals.get(part, "jwtDecoder"), token);
            case "SupplierJwtDecoder" -> accept(((Supplier<?>) Internals.get(part, "delegate")).get(), token);
            case "SupplierReactiveJwtDecoder" ->
                accept(((Mono<?>) Internals.get(part, "jwtDecoderMono")).block(), token);
            // A processor of the application's own is the usual way to switch verification off.
            case "NimbusJwtDecoder" -> Internals.get(part, "jwtProcessor").getClass() == DefaultJWTProcessor.class
                    && ((JwtDecoder) part).decode(token) != null;
            case "NimbusReactiveJwtDecoder" -> Hooks.ofSpring(Internals.get(part, "jwtProcessor"))
                    && ((ReactiveJwtDecoder) part).decode(token).block() != null;
            default -> false;
        };
    }
}
