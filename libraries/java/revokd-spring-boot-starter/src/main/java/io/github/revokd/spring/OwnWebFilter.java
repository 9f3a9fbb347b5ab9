package io.github.revokd.spring;

import io.github.revokd.Verdict;
import java.util.ArrayList;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import org.springframework.http.server.reactive.ServerHttpResponse;
import org.springframework.security.core.Authentication;
import org.springframework.security.core.AuthenticationException;
import org.springframework.security.core.context.ReactiveSecurityContextHolder;
import org.springframework.security.core.context.SecurityContext;
import org.springframework.security.web.server.WebFilterExchange;
import org.springframework.security.web.server.authentication.ServerAuthenticationFailureHandler;
import org.springframework.web.server.ServerWebExchange;
import org.springframework.web.server.WebFilter;
import org.springframework.web.server.WebFilterChain;
import reactor.core.publisher.Flux;
import reactor.core.publisher.Mono;
import reactor.util.context.ContextView;

/** Is {@link OwnFilter} for WebFlux. */
record OwnWebFilter(Hooks hooks, WebFilter own) implements WebFilter, Checked {
    /** Keeps an AuthenticationWebFilter from answering in a run that is void. */
    record Failure(ServerAuthenticationFailureHandler handler) implements ServerAuthenticationFailureHandler, Checked {
        @Override
        public Mono<Void> onAuthenticationFailure(WebFilterExchange exchange, AuthenticationException error) {
            return Mono.deferContextual(context -> context.<OwnLogin>getOrEmpty(OwnLogin.class)
                    .filter(OwnLogin::again).isPresent() ? Mono.empty()
                    : handler.onAuthenticationFailure(exchange, error));
        }
    }

    @Override
    public Mono<Void> filter(ServerWebExchange exchange, WebFilterChain chain) {
        return Mono.deferContextual(context -> context.hasKey(Request.class) ? run(exchange, chain, context, null)
                : own.filter(exchange, chain));
    }

    private Mono<Void> run(ServerWebExchange exchange, WebFilterChain chain, ContextView before, OwnLogin earlier) {
        Request request = before.get(Request.class);
        OwnLogin login = new OwnLogin(request, earlier);
        Runnable undo = snapshot(exchange);
        WebFilterChain checking = next -> newUser(before).delayUntil(user -> check(login, user, request))
                .singleOptional().filter(user -> !login.again()).flatMap(user -> {
                    login.finish(user.orElse(null));
                    return chain.filter(next).contextWrite(context -> context.delete(OwnLogin.class));
                });
        return own.filter(exchange, checking).contextWrite(context -> context.put(OwnLogin.class, login))
                .onErrorComplete(error -> login.again()).then(Mono.defer(() -> {
                    if (!login.again() || exchange.getResponse().isCommitted()) {
                        return Mono.empty();
                    }
                    undo.run();
                    return run(exchange.mutate().request(new HidingWebRequest(exchange.getRequest(), request.hidden))
                            .response(new RefusingWebResponse(exchange.getResponse(), request)).build(),
                            chain, before, login);
                }));
    }

    private static Runnable snapshot(ServerWebExchange exchange) {
        ServerHttpResponse response = exchange.getResponse();
        List<String> attributes = List.copyOf(exchange.getAttributes().keySet());
        List<String> cookies = List.copyOf(response.getCookies().keySet());
        Map<String, List<String>> headers = new LinkedHashMap<>();
        response.getHeaders().forEach((name, values) -> headers.put(name, new ArrayList<>(values)));
        return () -> {
            exchange.getAttributes().keySet().retainAll(attributes);
            response.getCookies().keySet().retainAll(cookies);
            response.getHeaders().clear();
            headers.forEach(response.getHeaders()::addAll);
        };
    }

    private Flux<Verdict> check(OwnLogin login, Authentication user, Request request) {
        return Flux.fromIterable(login.candidates(user))
                .concatMap(token -> Monos.of(hooks.revokd().checkAsync(token.value(), request.after))
                        .doOnNext(verdict -> login.judge(token, verdict)));
    }

    /** Compares the publishers, because each subscription may load the user anew. */
    private static Mono<Authentication> newUser(ContextView before) {
        Object earlier = before.getOrDefault(SecurityContext.class, null);
        return Mono.deferContextual(now -> now.getOrDefault(SecurityContext.class, null) == earlier ? Mono.empty()
                : ReactiveSecurityContextHolder.getContext().mapNotNull(SecurityContext::getAuthentication));
    }
}
