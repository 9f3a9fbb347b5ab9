package io.github.revokd.spring;

import jakarta.servlet.DispatcherType;
import jakarta.servlet.Filter;
import jakarta.servlet.FilterChain;
import jakarta.servlet.ServletException;
import jakarta.servlet.ServletRequest;
import jakarta.servlet.ServletResponse;
import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpServletResponse;
import java.io.IOException;
import java.util.Collections;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import org.springframework.security.core.Authentication;
import org.springframework.security.core.context.SecurityContext;
import org.springframework.security.core.context.SecurityContextHolder;

/** Wraps a filter of the application's own in a chain of Spring Security. See {@link OwnLogin}. */
record OwnFilter(Hooks hooks, Filter filter) implements Filter, Checked {
    private static final String FIRST_DISPATCH = OwnFilter.class.getName();

    @Override
    public void doFilter(ServletRequest http, ServletResponse response, FilterChain chain)
            throws IOException, ServletException {
        if (Request.OF_THREAD.get() != null && http.getDispatcherType() == DispatcherType.REQUEST) {
            http.setAttribute(FIRST_DISPATCH, Request.current());
            run((HttpServletRequest) http, (HttpServletResponse) response, chain, null);
        } else if (http.getAttribute(FIRST_DISPATCH) instanceof Request first) {
            // The error page gets the request without its wrappers.
            filter.doFilter(new HidingRequest((HttpServletRequest) http, first), response, chain);
        } else {
            filter.doFilter(http, response, chain);
        }
    }

    @Override
    public String toString() {
        return filter.toString();
    }

    private void run(HttpServletRequest http, HttpServletResponse response, FilterChain chain, OwnLogin earlier)
            throws IOException, ServletException {
        Request request = Request.current();
        OwnLogin login = new OwnLogin(request, earlier);
        Authentication before = SecurityContextHolder.getContext().getAuthentication();
        Runnable undo = snapshot(http, response);
        filter.doFilter(http, response, (nextHttp, nextResponse) -> {
            SecurityContext context = SecurityContextHolder.getContext();
            Authentication user = context.getAuthentication() == before ? null : context.getAuthentication();
            for (Token token : login.candidates(user)) {
                login.judge(token, hooks.revokd().check(token.value(), request.after));
            }
            if (login.again()) {
                context.setAuthentication(before);
            } else {
                login.finish(user);
                chain.doFilter(nextHttp, nextResponse);
            }
        });
        if (login.again()) {
            undo.run();
            run(new HidingRequest(http, request), response, chain, login); // An earlier wrapper may have a copy.
        }
    }

    /** A void run may have put the user into an attribute, and a renewed token into a header. */
    private static Runnable snapshot(HttpServletRequest http, HttpServletResponse response) {
        List<String> attributes = Collections.list(http.getAttributeNames());
        Map<String, List<String>> headers = new LinkedHashMap<>();
        response.getHeaderNames().forEach(name -> headers.put(name, List.copyOf(response.getHeaders(name))));
        return () -> {
            Collections.list(http.getAttributeNames()).stream().filter(name -> !attributes.contains(name))
                    .forEach(http::removeAttribute);
            response.reset();
            headers.keySet().removeAll(response.getHeaderNames()); // A container may keep its own.
            headers.forEach((name, values) -> values.forEach(value -> response.addHeader(name, value)));
        };
    }
}
