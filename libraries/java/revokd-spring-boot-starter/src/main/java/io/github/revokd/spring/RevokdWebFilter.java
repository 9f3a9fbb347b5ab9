package io.github.revokd.spring;

import io.github.revokd.Revokd;
import java.util.ArrayList;
import java.util.List;
import java.util.stream.Stream;
import org.springframework.core.Ordered;
import org.springframework.http.MediaType;
import org.springframework.http.server.reactive.ServerHttpRequest;
import org.springframework.http.server.reactive.ServerHttpResponse;
import org.springframework.web.server.ServerWebExchange;
import org.springframework.web.server.WebFilter;
import org.springframework.web.server.WebFilterChain;
import reactor.core.publisher.Mono;

/** Is {@link RevokdFilter} for WebFlux and {@link RevokdReactiveJwtDecoder}. */
public final class RevokdWebFilter implements WebFilter, Ordered {
    @Override
    public int getOrder() {
        return RevokdFilter.ORDER; // a constant, so the servlet class is not loaded
    }

    @Override
    public Mono<Void> filter(ServerWebExchange exchange, WebFilterChain chain) {
        ServerHttpRequest http = exchange.getRequest();
        // The method get has another signature in Spring 6 than in Spring 7.
        Request request = new Request(http.getHeaders().getValuesAsList(Revokd.AFTER),
                http.getHeaders().getFirst("Authorization"), () -> sent(http));
        return chain.filter(exchange)
                .onErrorResume(error -> answer(exchange.getResponse(), error))
                .contextWrite(context -> context.put(Request.class, request));
    }

    private static Stream<String> sent(ServerHttpRequest http) {
        List<String> values = new ArrayList<>();
        http.getHeaders().forEach((name, all) -> values.addAll(name.equalsIgnoreCase("Referer") ? List.of() : all));
        return Stream.concat(values.stream(), Stream.ofNullable(http.getURI().getQuery()));
    }

    private static Mono<Void> answer(ServerHttpResponse response, Throwable error) {
        Refusal refusal = response.isCommitted() ? null : Refusal.of(error);
        if (refusal == null) {
            return Mono.error(error);
        }
        response.setRawStatusCode(refusal.status());
        refusal.headers().forEach(response.getHeaders()::set);
        response.getHeaders().setContentType(MediaType.APPLICATION_JSON);
        return response.writeWith(Mono.just(response.bufferFactory().wrap(refusal.body())));
    }
}
