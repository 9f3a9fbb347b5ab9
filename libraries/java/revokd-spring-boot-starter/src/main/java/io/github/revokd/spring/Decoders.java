package io.github.revokd.spring;

import com.nimbusds.jwt.proc.DefaultJWTProcessor;
import io.github.revokd.RevokdException;
import java.util.List;
import java.util.function.Supplier;
import java.util.stream.Stream;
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

    /** Asks such decoders behind a part. It may block, and does not ask revokd. */
    static Opinion ask(Object part, String token) {
        if (part instanceof Checked) {
            return ask(Internals.verifier(part), token);
        }
        try {
            Stream<Opinion> opinions = part instanceof List<?> parts ? parts.stream().map(one -> ask(one, token))
                    : Internals.kinds(part).stream().map(kind -> askAs(kind, part, token));
            return Opinion.first(opinions);
        } catch (RuntimeException noDecoder) { // Its supplier could not reach the issuer.
            return Opinion.UNSURE;
        }
    }

    /** Returns what an exception of a JwtDecoder says. It has accepted the signature of an expired or revoked token. */
    static Opinion opinion(RuntimeException error) {
        if (error instanceof JwtValidationException invalid) {
            boolean onlyExpired = invalid.getErrors().stream()
                    .allMatch(one -> String.valueOf(one.getDescription()).startsWith("Jwt expired at "));
            return onlyExpired ? Opinion.ACCEPTS : Opinion.UNSURE;
        }
        if (error instanceof BadJwtException) {
            return error.getCause() instanceof RevokdException ? Opinion.ACCEPTS : Opinion.REJECTS;
        }
        return Opinion.UNSURE;
    }

    private static Opinion askAs(String kind, Object part, String token) {
        return switch (kind) {
            case "ProviderManager" -> ask(Internals.get(part, "providers"), token);
            case "DelegatingReactiveAuthenticationManager" -> ask(Internals.get(part, "delegates"), token);
            case "ObservationAuthenticationManager", "ObservationReactiveAuthenticationManager" ->
                ask(Internals.get(part, "delegate"), token);
            case "JwtAuthenticationProvider", "JwtReactiveAuthenticationManager" ->
                ask(Internals.get(part, "jwtDecoder"), token);
            case "SupplierJwtDecoder" -> ask(((Supplier<?>) Internals.get(part, "delegate")).get(), token);
            case "SupplierReactiveJwtDecoder" ->
                ask(((Mono<?>) Internals.get(part, "jwtDecoderMono")).block(), token);
            // A processor of the application's own is the usual way to switch verification off.
            case "NimbusJwtDecoder" -> Internals.get(part, "jwtProcessor").getClass() == DefaultJWTProcessor.class
                    ? Opinion.of(() -> ((JwtDecoder) part).decode(token) != null) : Opinion.UNSURE;
            case "NimbusReactiveJwtDecoder" -> Hooks.ofSpring(Internals.get(part, "jwtProcessor"))
                    ? Opinion.of(() -> ((ReactiveJwtDecoder) part).decode(token).block() != null) : Opinion.UNSURE;
            default -> Opinion.NONE;
        };
    }
}
