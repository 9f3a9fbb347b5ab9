package io.github.revokd.spring;

import org.springframework.core.Ordered;
import org.springframework.core.annotation.Order;
import org.springframework.security.core.context.ReactiveSecurityContextHolder;
import org.springframework.security.core.context.SecurityContext;
import org.springframework.web.server.ServerWebExchange;
import org.springframework.web.server.WebFilter;
import org.springframework.web.server.WebFilterChain;
import reactor.core.publisher.Mono;

/** Is {@link LastFilter} for WebFlux. */
@Order(Ordered.LOWEST_PRECEDENCE - 1)
record LastWebFilter(Hooks hooks) implements WebFilter {
    @Override
    public Mono<Void> filter(ServerWebExchange exchange, WebFilterChain chain) {
        return Monos.inRequest(request -> Mono.deferContextual(context -> {
            OwnLogin login = new OwnLogin(hooks, request, null);
            Object set = context.getOrDefault(SecurityContext.class, null);
            Mono<SecurityContext> unchecked =
                    set == request.checkedContext ? Mono.empty() : ReactiveSecurityContextHolder.getContext();
            return unchecked.map(loaded -> login.unchecked(loaded.getAuthentication(), false))
                    .flatMap(tokens -> Monos.judge(hooks.revokd(), login, tokens, request)).then(Mono.defer(() -> {
                        request.refuseLogoutInOutage();
                        return login.rejection == null ? chain.filter(exchange) : Mono.error(login.rejection);
                    }));
        }));
    }
}
