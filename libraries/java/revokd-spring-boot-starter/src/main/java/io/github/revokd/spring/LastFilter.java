package io.github.revokd.spring;

import io.github.revokd.Revokd;
import jakarta.servlet.FilterChain;
import jakarta.servlet.ServletException;
import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpServletResponse;
import java.io.IOException;
import java.util.Objects;
import org.springframework.core.Ordered;
import org.springframework.security.core.context.SecurityContextHolder;
import org.springframework.web.filter.OncePerRequestFilter;

/** Checks the token that a filter of the application's own has authenticated. */
final class LastFilter extends OncePerRequestFilter implements Ordered {
    private final Revokd revokd;

    LastFilter(Revokd revokd) {
        this.revokd = revokd;
    }

    @Override
    public int getOrder() {
        return LOWEST_PRECEDENCE - 1;
    }

    @Override
    protected void doFilterInternal(HttpServletRequest request, HttpServletResponse response, FilterChain chain)
            throws IOException, ServletException {
        Request shared = Objects.requireNonNullElseGet(Request.OF_THREAD.get(), () -> RevokdFilter.read(request));
        for (Token token : Logins.unchecked(SecurityContextHolder.getContext().getAuthentication(), shared)) {
            token.allow(revokd, shared, denied -> denied);
        }
        shared.authenticated(shared.allowed);
        chain.doFilter(request, response);
    }
}
