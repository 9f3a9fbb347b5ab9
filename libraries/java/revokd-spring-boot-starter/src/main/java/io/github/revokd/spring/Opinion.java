package io.github.revokd.spring;

import java.util.Set;
import java.util.function.BooleanSupplier;
import java.util.stream.Stream;

/** What a verifier of the application says about a token's signature. Among several, the earliest constant counts. */
enum Opinion {
    ACCEPTS, UNSURE, REJECTS, NONE;

    /** What jjwt and java-jwt throw for a wrong signature. The starter depends on neither. */
    private static final Set<String> OF_SIGNATURE = Set.of("io.jsonwebtoken.SignatureException",
            "io.jsonwebtoken.security.SignatureException", "com.auth0.jwt.exceptions.SignatureVerificationException");

    static Opinion of(BooleanSupplier verifier) {
        try {
            return verifier.getAsBoolean() ? ACCEPTS : REJECTS;
        } catch (RuntimeException error) {
            // Any other exception may pass, as when the keys cannot be fetched.
            boolean ofSignature = OF_SIGNATURE.contains(error.getClass().getName()) && error.getCause() == null;
            return ofSignature ? REJECTS : Logins.JOSE ? Decoders.opinion(error) : UNSURE;
        }
    }

    /** Asks no further verifier after one has accepted the token, because each may wait for its issuer's keys. */
    static Opinion first(Stream<Opinion> opinions) {
        Opinion all = NONE;
        for (var rest = opinions.iterator(); all != ACCEPTS && rest.hasNext();) {
            all = all.or(rest.next());
        }
        return all;
    }

    Opinion or(Opinion other) {
        return compareTo(other) <= 0 ? this : other;
    }
}
