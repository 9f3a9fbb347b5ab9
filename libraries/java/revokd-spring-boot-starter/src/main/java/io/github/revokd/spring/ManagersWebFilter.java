package io.github.revokd.spring;

import java.util.List;
import org.springframework.security.authentication.ReactiveAuthenticationManagerResolver;
import org.springframework.security.web.server.util.matcher.ServerWebExchangeMatcher;
import org.springframework.web.server.ServerWebExchange;
import org.springframework.web.server.WebFilter;
import org.springframework.web.server.WebFilterChain;
import reactor.core.publisher.Mono;

/** Is {@link ManagersFilter} for WebFlux. */
record ManagersWebFilter(List<?> filters) implements WebFilter, Checked {
    @Override
    public Mono<Void> filter(ServerWebExchange exchange, WebFilterChain chain) {
        return Mono.deferContextual(context -> {
            context.<Request>getOrEmpty(Request.class).ifPresent(request -> request.offer(
                    () -> filters.stream().map(filter -> manager(filter, exchange).contextWrite(context).block())));
            return chain.filter(exchange);
        });
    }

    @SuppressWarnings("unchecked") // That is the type of the field.
    private static Mono<?> manager(Object filter, ServerWebExchange exchange) {
        var matcher = (ServerWebExchangeMatcher) Internals.get(filter, "requiresAuthenticationMatcher");
        var resolver = (ReactiveAuthenticationManagerResolver<ServerWebExchange>)
                Internals.get(filter, "authenticationManagerResolver");
        return Mono.defer(() -> matcher.matches(exchange)).filter(ServerWebExchangeMatcher.MatchResult::isMatch)
                .flatMap(match -> resolver.resolve(exchange)).onErrorComplete(); // The logout does without it.
    }
}
