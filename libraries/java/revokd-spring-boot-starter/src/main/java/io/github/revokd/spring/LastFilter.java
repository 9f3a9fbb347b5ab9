package io.github.revokd.spring;

import io.github.revokd.Revokd;
import jakarta.servlet.FilterChain;
import jakarta.servlet.ServletException;
import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpServletResponse;
import java.io.IOException;
import org.springframework.core.Ordered;
import org.springframework.security.core.context.SecurityContextHolder;
import org.springframework.security.oauth2.jwt.Jwt;
import org.springframework.web.filter.OncePerRequestFilter;

/** Checks the token of a decoder that is no bean. Otherwise such an application would accept revoked tokens. */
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
        Request shared = Request.OF_THREAD.get();
        Jwt jwt = Jwts.unchecked(SecurityContextHolder.getContext().getAuthentication(),
                request.getHeader("Authorization"), shared);
        if (jwt != null) {
            Jwts.allow(revokd, jwt, shared);
        }
        chain.doFilter(request, response);
    }
}
