package io.github.revokd.spring;

import io.github.revokd.Revokd;
import java.time.Duration;
import org.springframework.security.oauth2.jwt.Jwt;
import org.springframework.security.oauth2.jwt.ReactiveJwtDecoder;
import reactor.core.publisher.Mono;

/** Is {@link RevokdJwtDecoder} for WebFlux. It never blocks. */
public final class RevokdReactiveJwtDecoder implements ReactiveJwtDecoder, Checked {
    private final Revokd revokd;
    private final ReactiveJwtDecoder verifier;
    private final Verified verified;

    public RevokdReactiveJwtDecoder(Revokd revokd, ReactiveJwtDecoder verifier) {
        this(revokd, verifier, Duration.ZERO);
    }

    /** With remember, the verifier does not see the same token again for that long. Revocations count as before. */
    public RevokdReactiveJwtDecoder(Revokd revokd, ReactiveJwtDecoder verifier, Duration remember) {
        this.revokd = revokd;
        this.verifier = verifier;
        verified = new Verified(remember);
    }

    @Override
    public Mono<Jwt> decode(String token) {
        return Mono.defer(() -> {
            Jwt known = verified.get(token);
            return known == null ? verifier.decode(token).map(jwt -> verified.put(token, jwt)) : Mono.just(known);
        }).delayUntil(jwt -> Monos.allow(revokd, Jwts.token(jwt), Jwts::denial));
    }
}
