package io.github.revokd.spring;

import java.util.List;
import java.util.function.Supplier;
import org.springframework.core.Ordered;
import org.springframework.core.annotation.Order;
import org.springframework.http.server.reactive.ServerHttpResponse;
import org.springframework.web.reactive.HandlerAdapter;
import org.springframework.web.reactive.HandlerResult;
import org.springframework.web.server.ServerWebExchange;
import reactor.core.publisher.Mono;

/** Is {@link PairAdapter} for WebFlux. A route goes on after its result, so {@link LastWebFilter} ends the call. */
@Order(Ordered.LOWEST_PRECEDENCE - 1)
record PairWebAdapter(Hooks hooks, Supplier<List<HandlerAdapter>> adapters) implements HandlerAdapter {
    @Override
    public boolean supports(Object handler) {
        return hooks.pairRoute(handler) != null && next(handler) != null;
    }

    @Override
    public Mono<HandlerResult> handle(ServerWebExchange exchange, Object handler) {
        return Monos.inRequest(request -> {
            PairRoute.Call call = hooks.pairRoute(handler).call(request);
            if (call == null) {
                return next(handler).handle(exchange, handler);
            }
            Mono<?> checked = !call.wantsLogin() ? Mono.empty()
                    : Monos.of(hooks.revokd().checkNowAsync(call.second.value())).doOnNext(call::show);

            ServerHttpResponse response = exchange.getResponse();
            Runnable undo = OwnWebFilter.snapshot(exchange);
            Runnable reset = () -> {
                request.discarded = true;
                undo.run();
            };
            request.beforeResponse =
                    () -> call.judge(response.getStatusCode() == null ? 200 : response.getStatusCode().value(), reset);
            request.atEnd = call::end;
            response.beforeCommit(() -> Mono.fromRunnable(request.beforeResponse));
            return checked.then(Mono.defer(() -> {
                call.begin();
                return next(handler).handle(exchange, handler);
            }));
        });
    }

    private HandlerAdapter next(Object handler) {
        return adapters.get().stream().filter(other -> other != this && other.supports(handler)).findFirst()
                .orElse(null);
    }
}
