package io.github.revokd.spring;

import io.github.revokd.Revokd;
import org.springframework.core.Ordered;
import org.springframework.security.core.context.ReactiveSecurityContextHolder;
import org.springframework.web.server.ServerWebExchange;
import org.springframework.web.server.WebFilter;
import org.springframework.web.server.WebFilterChain;
import reactor.core.publisher.Mono;

/** Is {@link LastFilter} for WebFlux. */
final class LastWebFilter implements WebFilter, Ordered {
    private final Revokd revokd;

    LastWebFilter(Revokd revokd) {
        this.revokd = revokd;
    }

    @Override
    public int getOrder() {
        return LOWEST_PRECEDENCE - 1;
    }

    @Override
    public Mono<Void> filter(ServerWebExchange exchange, WebFilterChain chain) {
        String authorization = exchange.getRequest().getHeaders().getFirst("Authorization");
        return Mono.deferContextual(context -> ReactiveSecurityContextHolder.getContext()
                .mapNotNull(security -> Jwts.unchecked(
                        security.getAuthentication(), authorization, context.getOrDefault(Request.class, null)))
                .flatMap(jwt -> RevokdReactiveJwtDecoder.allow(revokd, jwt))
                .then(Mono.defer(() -> chain.filter(exchange))));
    }
}
