package io.github.revokd.spring;

import io.github.revokd.RevokdException;
import io.github.revokd.spring.fallback.HidingWebRequest;
import java.util.ArrayList;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.atomic.AtomicBoolean;
import org.springframework.http.server.reactive.ServerHttpResponse;
import org.springframework.security.authentication.BadCredentialsException;
import org.springframework.security.core.AuthenticationException;
import org.springframework.security.core.context.SecurityContext;
import org.springframework.security.web.server.WebFilterExchange;
import org.springframework.security.web.server.authentication.ServerAuthenticationFailureHandler;
import org.springframework.web.server.ServerWebExchange;
import org.springframework.web.server.WebFilter;
import org.springframework.web.server.WebFilterChain;
import reactor.core.publisher.Mono;
import reactor.util.context.ContextView;

/**
 * Is {@link OwnFilter} for WebFlux.
 *
 * @param lazy it loads from a repository that has named a token, so the fallback does not need the user early
 */
record OwnWebFilter(Hooks hooks, WebFilter own, AtomicBoolean lazy) implements WebFilter, Checked {
    /** Lets an AuthenticationWebFilter of the application go on without the user of a rejected token. */
    record Failure(ServerAuthenticationFailureHandler handler) implements ServerAuthenticationFailureHandler, Checked {
        @Override
        public Mono<Void> onAuthenticationFailure(WebFilterExchange exchange, AuthenticationException error) {
            boolean rejected = error instanceof BadCredentialsException && error.getCause() instanceof RevokdException;
            return rejected && exchange.getChain() instanceof Rest rest && !rest.reached.get()
                    ? rest.filter(exchange.getExchange()) : handler.onAuthenticationFailure(exchange, error);
        }
    }

    /** The chain behind the filter. */
    private record Rest(WebFilterChain chain, AtomicBoolean reached) implements WebFilterChain {
        @Override
        public Mono<Void> filter(ServerWebExchange next) {
            return chain.filter(next).doFirst(() -> reached.set(true));
        }
    }

    @Override
    public Mono<Void> filter(ServerWebExchange exchange, WebFilterChain chain) {
        return Mono.deferContextual(context -> context.hasKey(Request.class)
                ? run(HidingWebRequest.hide(exchange, context.get(Request.class).hidden), chain, context, null)
                : own.filter(exchange, chain));
    }

    private Mono<Void> run(ServerWebExchange exchange, WebFilterChain chain, ContextView before, OwnLogin earlier) {
        OwnLogin login = new OwnLogin(hooks, before.get(Request.class), earlier);
        Runnable undo = snapshot(exchange);
        before.get(Request.class).filtersReadCookies = () -> true;
        WebFilterChain checking = next -> Mono.deferContextual(now -> {
            Mono<SecurityContext> set = now.getOrDefault(SecurityContext.class, null);
            // The publishers are compared, because each subscription may load the user anew.
            boolean same = set == null || set == before.<Object>getOrDefault(SecurityContext.class, null);
            return login.rejection != null ? Mono.empty() : same ? chain.filter(next)
                    : check(set, login, before.get(Request.class), Mono.defer(() -> chain.filter(next)));
        });

        return own.filter(exchange, new Rest(checking, new AtomicBoolean())).then(Mono.defer(() -> {
            if (login.rejection == null || exchange.getResponse().isCommitted()) {
                return Mono.empty();
            }
            undo.run();
            return !login.searched ? chain.filter(exchange)
                    : run(HidingWebRequest.hide(exchange, login.hidden), chain, before, login);
        }));
    }

    /** Goes on with the chain unless the user is rejected. If none is loaded now, each load is checked. */
    private Mono<Void> check(Mono<SecurityContext> set, OwnLogin login, Request request, Mono<Void> rest) {
        Mono<SecurityContext> checked = set.filterWhen(loaded -> {
            OwnLogin late = new OwnLogin(hooks, request, login);
            return passes(late, late.unchecked(loaded.getAuthentication(), true), loaded, request);
        }).switchIfEmpty(Mono.fromRunnable(request::refuseLogoutInOutage));
        request.checkedContext = checked;

        // Whoever needs the user gets the error of its load. A public route does not.
        Mono<SecurityContext> early = lazy.get() ? Mono.empty() : set.onErrorComplete();
        return early.flatMap(loaded -> passes(login, login.behindFilter(loaded.getAuthentication()), loaded, request))
                .map(passed -> passed ? rest : Mono.<Void>empty())
                .defaultIfEmpty(rest.contextWrite(context -> context.put(SecurityContext.class, checked)))
                .flatMap(next -> next);
    }

    private Mono<Boolean> passes(OwnLogin login, List<Token> tokens, SecurityContext loaded, Request request) {
        return Monos.judge(hooks.revokd(), login, tokens, request).then(Mono.fromSupplier(() -> {
            if (!request.named.isEmpty() && Internals.kinds(own).contains("ReactorContextWebFilter")) {
                lazy.set(true);
            }
            request.ownLogin |= login.rejection == null && Logins.isUser(loaded.getAuthentication());
            return login.rejection == null;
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
}
