package io.github.revokd.spring;

import jakarta.servlet.Filter;
import jakarta.servlet.FilterChain;
import jakarta.servlet.ServletException;
import jakarta.servlet.ServletRequest;
import jakarta.servlet.ServletResponse;
import jakarta.servlet.http.HttpServletRequest;
import java.io.IOException;
import java.util.List;
import org.springframework.security.authentication.AuthenticationManagerResolver;
import org.springframework.security.web.authentication.AuthenticationFilter;

/**
 * Lets a logout handler find the authentication managers of these filters of its chain. They may not have run, as
 * before /logout, or for a request that has only a refresh token.
 */
record ManagersFilter(List<?> filters) implements Filter, Checked {
    @Override
    public void doFilter(ServletRequest http, ServletResponse response, FilterChain chain)
            throws IOException, ServletException {
        try (LentRequest lent = new LentRequest((HttpServletRequest) http)) {
            Request.current().offer(() -> filters.stream().map(filter -> manager(filter, lent.view())));
            chain.doFilter(http, response);
        }
    }

    /** Returns the manager that a filter would ask, or null. */
    @SuppressWarnings("unchecked") // That is the type of the field.
    static Object manager(Object filter, HttpServletRequest http) {
        try {
            if (filter instanceof AuthenticationFilter generic && !generic.getRequestMatcher().matches(http)) {
                return null;
            }
            Object resolver = Internals.get(filter, "authenticationManagerResolver");
            return ((AuthenticationManagerResolver<HttpServletRequest>) resolver).resolve(http);
        } catch (RuntimeException ofResolver) { // The logout does without it.
            return null;
        }
    }
}
