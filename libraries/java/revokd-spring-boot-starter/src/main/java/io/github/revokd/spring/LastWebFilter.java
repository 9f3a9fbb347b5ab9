package io.github.revokd.spring;

import io.github.revokd.RevokdException;
import io.github.revokd.Verdict;
import io.github.revokd.spring.fallback.HidingWebRequest;
import org.springframework.core.Ordered;
import org.springframework.core.annotation.Order;
import org.springframework.security.core.context.ReactiveSecurityContextHolder;
import org.springframework.security.core.context.SecurityContext;
import org.springframework.web.server.ServerWebExchange;
import org.springframework.web.server.WebFilter;
import org.springframework.web.server.WebFilterChain;
import reactor.core.publisher.Flux;
import reactor.core.publisher.Mono;

/** Is {@link LastFilter} for WebFlux. */
@Order(Ordered.LOWEST_PRECEDENCE - 1)
record LastWebFilter(Hooks hooks) implements WebFilter {
    /** Is {@link LastFilter.ChainEnd}. It also begins each chain, which keeps the user of an earlier filter. */
    record ChainEdge(boolean end) implements WebFilter, Checked {
        @Override
        public Mono<Void> filter(ServerWebExchange exchange, WebFilterChain chain) {
            return Monos.inRequest(request -> Mono.deferContextual(context -> {
                Object set = context.getOrDefault(SecurityContext.class, null);
                request.chainContext = end && set == request.chainContext ? null : set;
                request.chainLogin = request.login != null;
                return chain.filter(exchange);
            }));
        }
    }

    @Override
    public Mono<Void> filter(ServerWebExchange exchange, WebFilterChain chain) {
        return Monos.inRequest(request -> Mono.deferContextual(context -> {
            OwnLogin login = new OwnLogin(hooks, request, null);
            Object set = context.getOrDefault(SecurityContext.class, null);
            Mono<SecurityContext> unchecked = set != request.checkedContext ? ReactiveSecurityContextHolder.getContext()
                    : set != null && request.named.isEmpty() ? hideUnloaded(request) : Mono.empty();
            return unchecked.doOnNext(loaded -> hooks.requireLogouts(request,
                            set != request.chainContext && Logins.isUser(loaded.getAuthentication())))
                    .map(loaded -> login.unchecked(loaded.getAuthentication(), false))
                    .flatMap(tokens -> Monos.judge(hooks.revokd(), login, tokens, request)).then(Mono.defer(() -> {
                        request.refuseLogoutInOutage();
                        return login.rejection != null ? Mono.error(login.rejection) : route(exchange, chain, request);
                    }));
        }));
    }

    private Mono<Void> route(ServerWebExchange exchange, WebFilterChain chain, Request request) {
        hooks.requireLogouts(request, false);
        Mono<Void> logout = request.hidesLogin() && request.isLogout()
                ? InferredWebLogout.revoke(new Revocations(hooks, request)) : Mono.empty();
        return logout.then(Mono.defer(() -> chain.filter(HidingWebRequest.hide(exchange, request.hidden))));
    }

    /** A public route loads no user from the application's repository, so nothing else checks the login. */
    private Mono<SecurityContext> hideUnloaded(Request request) {
        return Flux.fromIterable(hooks.places.tokens(request))
                .concatMap(token -> Monos.of(token.checkAsync(hooks.revokd(), request)).doOnNext(Verdict::allow)
                        .doOnError(RevokdException.class, why -> request.hideIfRevoked(token, why))
                        .onErrorComplete(RevokdException.class))
                // The load names the token as verified, without which a node that has no key refuses its logout.
                .then(Mono.defer(() -> request.hidesLogin() && request.isLogout()
                        ? ReactiveSecurityContextHolder.getContext().onErrorComplete() : Mono.empty()))
                .then(Mono.empty());
    }
}
