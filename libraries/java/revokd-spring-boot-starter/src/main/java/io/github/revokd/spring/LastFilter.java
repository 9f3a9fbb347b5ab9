package io.github.revokd.spring;

import io.github.revokd.Revokd;
import jakarta.servlet.FilterChain;
import jakarta.servlet.ServletException;
import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpServletResponse;
import java.io.IOException;
import java.util.Objects;
import org.springframework.core.Ordered;
import org.springframework.security.core.Authentication;
import org.springframework.security.core.context.SecurityContextHolder;
import org.springframework.web.filter.OncePerRequestFilter;

/** Checks the user's token if nothing else has, as for a filter outside the chains of Spring Security. */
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
        Authentication user = SecurityContextHolder.getContext().getAuthentication();
        Logins.warn(user, shared);
        for (Token token : Logins.unchecked(user, shared)) {
            token.allow(revokd, shared, denied -> denied);
        }
        shared.authenticated(shared.allowed);
        shared.handling = true;
        try {
            chain.doFilter(request, response);
        } finally {
            shared.handling = false;
        }
    }
}
