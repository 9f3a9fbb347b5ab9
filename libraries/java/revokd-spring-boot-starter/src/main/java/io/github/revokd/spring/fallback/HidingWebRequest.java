package io.github.revokd.spring.fallback;

import java.net.URI;
import java.util.function.Function;
import org.springframework.http.HttpCookie;
import org.springframework.http.HttpHeaders;
import org.springframework.http.server.reactive.ServerHttpRequest;
import org.springframework.http.server.reactive.ServerHttpRequestDecorator;
import org.springframework.util.LinkedMultiValueMap;
import org.springframework.util.MultiValueMap;
import org.springframework.web.server.ServerWebExchange;
import org.springframework.web.util.UriComponentsBuilder;

/** Is {@link HidingRequest} for WebFlux. */
public final class HidingWebRequest extends ServerHttpRequestDecorator {
    private final Hidden hidden;

    private HidingWebRequest(ServerHttpRequest http, Hidden hidden) {
        super(http);
        this.hidden = hidden;
    }

    public static ServerWebExchange hide(ServerWebExchange exchange, Hidden hidden) {
        return hidden.tokens().isEmpty() ? exchange
                : exchange.mutate().request(new HidingWebRequest(exchange.getRequest(), hidden)).build();
    }

    @Override
    public HttpHeaders getHeaders() {
        HttpHeaders shown = new HttpHeaders();
        super.getHeaders().forEach((name, all) -> hidden.header(name, all).forEach(value -> shown.add(name, value)));
        return shown;
    }

    @Override
    public MultiValueMap<String, HttpCookie> getCookies() {
        return shown(super.getCookies(), HttpCookie::getValue);
    }

    @Override
    public MultiValueMap<String, String> getQueryParams() {
        return shown(super.getQueryParams(), value -> value);
    }

    @Override
    public URI getURI() {
        URI uri = super.getURI();
        return hidden.shows(uri.getRawQuery()) ? uri : URI.create(UriComponentsBuilder.fromUri(uri)
                .replaceQuery(hidden.rest(uri.getRawQuery(), "&")).build().toUriString());
    }

    private <T> MultiValueMap<String, T> shown(MultiValueMap<String, T> all, Function<T, String> text) {
        MultiValueMap<String, T> shown = new LinkedMultiValueMap<>();
        all.forEach((name, values) -> values.stream().filter(value -> hidden.shows(text.apply(value)))
                .forEach(value -> shown.add(name, value)));
        return shown;
    }
}
