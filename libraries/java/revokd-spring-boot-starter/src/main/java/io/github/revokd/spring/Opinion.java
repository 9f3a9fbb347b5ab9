package io.github.revokd.spring;

import io.github.revokd.RevokdException;
import java.io.IOException;
import java.util.function.BooleanSupplier;
import java.util.stream.Stream;
import org.springframework.core.NestedExceptionUtils;

/** What a verifier of the application says about a token's signature. Among several, the earliest constant counts. */
enum Opinion {
    ACCEPTS, UNSURE, REJECTS, NONE;

    static Opinion of(BooleanSupplier verifier) {
        try {
            return verifier.getAsBoolean() ? ACCEPTS : REJECTS;
        } catch (RuntimeException error) {
            boolean outage = error instanceof RevokdException
                    || NestedExceptionUtils.getMostSpecificCause(error) instanceof IOException; // It fetches keys.
            return (outage ? UNSURE : REJECTS).or(Logins.JOSE ? Decoders.opinion(error) : NONE);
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
