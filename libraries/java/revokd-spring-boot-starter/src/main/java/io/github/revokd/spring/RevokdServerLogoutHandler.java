package io.github.revokd.spring;

import io.github.revokd.Revokd;
import java.util.concurrent.CompletableFuture;
import org.springframework.security.core.Authentication;
import org.springframework.security.web.server.WebFilterExchange;
import org.springframework.security.web.server.authentication.logout.ServerLogoutHandler;
import reactor.core.publisher.Mono;

/**
 * Is {@link RevokdLogoutHandler} for WebFlux. It never blocks.
 *
 * <p>Pass it to {@code logoutHandler}. That replaces Spring's own handler; {@code DelegatingServerLogoutHandler}
 * combines several.
 */
public final class RevokdServerLogoutHandler extends StatedLogout<RevokdServerLogoutHandler>
        implements ServerLogoutHandler {
    private final Revokd revokd;

    public RevokdServerLogoutHandler(Revokd revokd) {
        this.revokd = revokd;
    }

    @Override
    public Mono<Void> logout(WebFilterExchange exchange, Authentication user) {
        return Mono.deferContextual(context -> {
            Request request = context.getOrDefault(Request.class, RevokdWebFilter.read(exchange.getExchange()));
            return Monos.of(CompletableFuture.allOf(
                    begin(request).stream().map(revokd::writeAsync).toArray(CompletableFuture<?>[]::new)));
        });
    }
}
