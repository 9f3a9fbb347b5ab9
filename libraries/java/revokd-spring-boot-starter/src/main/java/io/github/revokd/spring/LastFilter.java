package io.github.revokd.spring;

import io.github.revokd.Revokd;
import jakarta.servlet.FilterChain;
import jakarta.servlet.ServletException;
import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpServletResponse;
import java.io.IOException;
import java.util.Objects;
import java.util.regex.Pattern;
import org.springframework.core.Ordered;
import org.springframework.security.core.Authentication;
import org.springframework.security.core.context.SecurityContextHolder;
import org.springframework.web.filter.OncePerRequestFilter;
import org.springframework.web.util.WebUtils;

/** Checks the user's token if nothing else has, as for a filter outside the chains of Spring Security. */
final class LastFilter extends OncePerRequestFilter implements Ordered {
    private static final Pattern LOGOUT = Pattern.compile("(?i)(log|sign)[-_]?(out|off)|revoke");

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
        // After accepts, public routes go on in an outage. A logout would find no user there, and report success.
        if (shared.rejected != null && shared.rejected.temporary() && !Logins.isUser(user)
                && (request.getMethod().equals("DELETE") || LOGOUT.matcher(request.getRequestURI()).find())) {
            throw shared.rejected;
        }
        Logins.warn(user, shared);
        Doubt.SESSION.warnIf(() -> (shared.accepted != null || !shared.active.isEmpty())
                && WebUtils.getSessionAttribute(request, "SPRING_SECURITY_CONTEXT") != null);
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
