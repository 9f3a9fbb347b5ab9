package io.github.revokd.spring;

import io.github.revokd.Revokd;
import java.time.Duration;
import java.util.concurrent.CompletableFuture;
import org.springframework.security.oauth2.jwt.Jwt;
import org.springframework.security.oauth2.jwt.ReactiveJwtDecoder;
import reactor.core.publisher.Mono;
import reactor.core.scheduler.Schedulers;

/** Is {@link RevokdJwtDecoder} for WebFlux. It never blocks. */
public final class RevokdReactiveJwtDecoder implements ReactiveJwtDecoder {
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
        }).flatMap(jwt -> allow(revokd, jwt));
    }

    static Mono<Jwt> allow(Revokd revokd, Jwt jwt) {
        return Mono.deferContextual(context -> {
            CompletableFuture<Jwt> allowed = Jwts.allowAsync(revokd, jwt, context.getOrDefault(Request.class, null));
            // The rest of the request must not occupy a thread that other checks wait for.
            return allowed.isDone() ? Mono.fromFuture(allowed)
                    : Mono.fromFuture(allowed).publishOn(Schedulers.parallel());
        });
    }
}
