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
        return Monos.inRequest(request -> ReactiveSecurityContextHolder.getContext()
                .doOnNext(security -> Logins.warn(security.getAuthentication(), request))
                .flatMapIterable(security -> Logins.unchecked(security.getAuthentication(), request))
                .concatMap(token -> Monos.allow(revokd, token, denied -> denied))
                .then(Mono.defer(() -> chain.filter(exchange))));
    }
}
