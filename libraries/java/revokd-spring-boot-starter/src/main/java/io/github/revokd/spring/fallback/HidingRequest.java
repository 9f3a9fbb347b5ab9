package io.github.revokd.spring.fallback;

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
public final class HidingRequest extends HttpServletRequestWrapper {
    private final Hidden hidden;

    public HidingRequest(HttpServletRequest http, Hidden hidden) {
        super(http);
        this.hidden = hidden;
    }

    @Override
    public String getHeader(String name) {
        String value = super.getHeader(name);
        return hidden.shows(value) ? value : shown(name).stream().findFirst().orElse(null);
    }

    @Override
    public Enumeration<String> getHeaders(String name) {
        return Collections.enumeration(shown(name));
    }

    @Override
    public Enumeration<String> getHeaderNames() {
        return hidden.tokens().isEmpty() ? super.getHeaderNames() : Collections.enumeration(
                Collections.list(super.getHeaderNames()).stream().filter(name -> !shown(name).isEmpty()).toList());
    }

    @Override
    public Cookie[] getCookies() {
        Cookie[] all = super.getCookies();
        return all == null ? null : Stream.of(all).filter(one -> hidden.shows(one.getValue())).toArray(Cookie[]::new);
    }

    @Override
    public String getQueryString() {
        return hidden.rest(super.getQueryString(), "&");
    }

    @Override
    public String getParameter(String name) {
        String value = super.getParameter(name);
        return hidden.shows(value) ? value : null;
    }

    @Override
    public String[] getParameterValues(String name) {
        return hidden.tokens().isEmpty() ? super.getParameterValues(name) : getParameterMap().get(name);
    }

    @Override
    public Enumeration<String> getParameterNames() {
        return Collections.enumeration(getParameterMap().keySet());
    }

    @Override
    public Map<String, String[]> getParameterMap() {
        Map<String, String[]> shown = new LinkedHashMap<>(super.getParameterMap());
        shown.values().removeIf(values -> !Stream.of(values).allMatch(hidden::shows));
        return shown;
    }

    private List<String> shown(String header) {
        return hidden.header(header, Collections.list(super.getHeaders(header)));
    }
}
