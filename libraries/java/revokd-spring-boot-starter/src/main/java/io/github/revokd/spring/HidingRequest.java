package io.github.revokd.spring;

import jakarta.servlet.http.Cookie;
import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpServletRequestWrapper;
import java.util.Collections;
import java.util.Enumeration;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.stream.Stream;

/** A request without its {@link Hidden} tokens. */
final class HidingRequest extends HttpServletRequestWrapper {
    private final Request request;
    private final Hidden hidden;

    HidingRequest(HttpServletRequest http, Request request) {
        super(http);
        this.request = request;
        hidden = request.hidden;
    }

    @Override
    public String getHeader(String name) {
        String value = super.getHeader(name);
        return hidden.shows(value) ? value : Collections.list(getHeaders(name)).stream().findFirst().orElse(null);
    }

    @Override
    public Enumeration<String> getHeaders(String name) {
        if (hidden.isEmpty()) {
            return super.getHeaders(name);
        }
        List<String> values = shown(name);
        if (values.isEmpty()) {
            request.miss(super.getHeader(name));
        }
        return Collections.enumeration(values);
    }

    @Override
    public Enumeration<String> getHeaderNames() {
        return hidden.isEmpty() ? super.getHeaderNames() : Collections.enumeration(
                Collections.list(super.getHeaderNames()).stream().filter(name -> !shown(name).isEmpty()).toList());
    }

    @Override
    public Cookie[] getCookies() {
        Cookie[] all = super.getCookies();
        if (all == null || hidden.isEmpty()) {
            return all;
        }
        Stream.of(all).forEach(cookie -> request.miss(cookie.getValue()));
        return Stream.of(all).filter(cookie -> hidden.shows(cookie.getValue())).toArray(Cookie[]::new);
    }

    @Override
    public String getQueryString() {
        return hidden.rest(super.getQueryString(), "&");
    }

    @Override
    public String getParameter(String name) {
        String value = super.getParameter(name);
        request.miss(value);
        return hidden.shows(value) ? value : null;
    }

    @Override
    public String[] getParameterValues(String name) {
        if (hidden.isEmpty()) {
            return super.getParameterValues(name);
        }
        request.miss(super.getParameter(name));
        return getParameterMap().get(name);
    }

    @Override
    public Enumeration<String> getParameterNames() {
        return hidden.isEmpty() ? super.getParameterNames() : Collections.enumeration(getParameterMap().keySet());
    }

    @Override
    public Map<String, String[]> getParameterMap() {
        if (hidden.isEmpty()) {
            return super.getParameterMap();
        }
        Map<String, String[]> shown = new LinkedHashMap<>(super.getParameterMap());
        shown.values().removeIf(values -> !Stream.of(values).allMatch(hidden::shows));
        return shown;
    }

    private List<String> shown(String header) {
        return hidden.header(header, Collections.list(super.getHeaders(header)));
    }
}
