package io.github.revokd.spring;

import io.github.revokd.Revokd;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.stream.Stream;
import org.springframework.context.EnvironmentAware;
import org.springframework.core.Ordered;
import org.springframework.core.env.Environment;
import org.springframework.http.MediaType;
import org.springframework.http.server.reactive.ServerHttpRequest;
import org.springframework.http.server.reactive.ServerHttpResponse;
import org.springframework.web.server.MissingRequestValueException;
import org.springframework.web.server.ServerWebExchange;
import org.springframework.web.server.WebFilter;
import org.springframework.web.server.WebFilterChain;
import reactor.core.publisher.Mono;

/** Is {@link RevokdFilter} for WebFlux and {@link RevokdReactiveJwtDecoder}. */
public final class RevokdWebFilter implements WebFilter, Ordered, EnvironmentAware {
    private Routes routes = Routes.NONE;

    /** Is {@link RevokdFilter#accepts} for WebFlux. It never blocks. Make it a part of the Mono that you return. */
    public static Mono<Boolean> accepts(Revokd revokd, String token) {
        Token verified = new Token(token);
        return Mono.deferContextual(context -> Monos.inRequest(request -> Monos.of(verified.checkAsync(revokd, request))
                .map(verdict -> request.accepts(verified, verdict, context.hasKey(Request.class)))));
    }

    @Override
    public int getOrder() {
        return RevokdFilter.ORDER; // a constant, so the servlet class is not loaded
    }

    @Override
    public void setEnvironment(Environment environment) {
        routes = Routes.of(environment);
    }

    @Override
    public Mono<Void> filter(ServerWebExchange exchange, WebFilterChain chain) {
        Request request = read(exchange, routes);
        ServerHttpResponse response = exchange.getResponse();
        response.beforeCommit(() -> Mono.fromRunnable(() -> {
            if (response.getStatusCode() != null && request.wronglyDenied(response.getStatusCode().value())) {
                setStatus(response, Refusal.of(request.rejected));
            }
        }));
        return chain.filter(exchange).onErrorMap(MissingRequestValueException.class,
                        missing -> request.hides(missing.getName()) ? request.revoked : missing)
                .onErrorResume(error -> answer(response, error))
                .contextWrite(context -> context.put(Request.class, request));
    }

    static Request read(ServerWebExchange exchange, Routes routes) {
        ServerHttpRequest http = exchange.getRequest();
        List<String> paths = List.of(http.getPath().value(), http.getPath().pathWithinApplication().value());
        // The method get has another signature in Spring 6 than in Spring 7.
        return new Request(http.getMethod().name(), paths, routes,
                http.getHeaders().getValuesAsList(Revokd.AFTER), () -> sent(http));
    }

    private static Stream<Map.Entry<String, String>> sent(ServerHttpRequest http) {
        Stream.Builder<Map.Entry<String, String>> parts = Stream.builder();
        http.getHeaders().forEach((name, values) -> values.forEach(value -> parts.add(Map.entry(name, value))));
        return parts.add(Map.entry(Request.QUERY, Objects.toString(http.getURI().getQuery(), ""))).build();
    }

    private static void setStatus(ServerHttpResponse response, Refusal refusal) {
        response.setRawStatusCode(refusal.status());
        refusal.headers().forEach(response.getHeaders()::set);
        if (refusal.status() == 503) { // The browser needs its cookies to retry.
            response.getCookies().values().forEach(all -> all.removeIf(cookie -> cookie.getMaxAge().isZero()));
            List<String> cookies = new ArrayList<>(); // The method get differs between Spring 6 and 7.
            response.getHeaders().forEach((name, values) -> values.stream()
                    .filter(value -> name.equalsIgnoreCase("Set-Cookie") && !Refusal.signsOut(name, value))
                    .forEach(cookies::add));
            response.getHeaders().put("Set-Cookie", cookies);
            response.getHeaders().put("Clear-Site-Data", List.of()); // remove differs between Spring 6 and 7.
        }
    }

    private static Mono<Void> answer(ServerHttpResponse response, Throwable error) {
        Refusal refusal = response.isCommitted() ? null : Refusal.of(error);
        if (refusal == null) {
            return Mono.error(error);
        }
        setStatus(response, refusal);
        response.getHeaders().setContentType(MediaType.APPLICATION_JSON);
        return response.writeWith(Mono.just(response.bufferFactory().wrap(refusal.body())));
    }
}
