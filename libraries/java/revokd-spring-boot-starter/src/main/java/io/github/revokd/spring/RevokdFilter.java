package io.github.revokd.spring;

import io.github.revokd.Revokd;
import jakarta.servlet.FilterChain;
import jakarta.servlet.ServletException;
import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpServletResponse;
import java.io.IOException;
import java.util.Collections;
import org.springframework.core.Ordered;
import org.springframework.web.filter.OncePerRequestFilter;

/** Hands Revokd-After to {@link RevokdJwtDecoder}, and answers the library's errors. It runs before Spring Security. */
public final class RevokdFilter extends OncePerRequestFilter implements Ordered {
    static final int ORDER = HIGHEST_PRECEDENCE + 100;

    @Override
    public int getOrder() {
        return ORDER;
    }

    @Override
    protected boolean shouldNotFilterAsyncDispatch() {
        return false;
    }

    @Override
    protected void doFilterInternal(HttpServletRequest request, HttpServletResponse response, FilterChain chain)
            throws IOException, ServletException {
        Request.OF_THREAD.set(new Request(Collections.list(request.getHeaders(Revokd.AFTER))));
        try {
            chain.doFilter(request, response);
        } catch (ServletException | RuntimeException error) {
            Refusal refusal = response.isCommitted() ? null : Refusal.of(error);
            if (refusal == null) {
                throw error;
            }
            // sendError would lead to the error page, where Spring Security turns 503 into 401.
            response.resetBuffer();
            response.setStatus(refusal.status());
            refusal.headers().forEach(response::setHeader);
            response.setContentType("application/json");
            response.getOutputStream().write(refusal.body());
        } finally {
            Request.OF_THREAD.remove();
        }
    }
}
