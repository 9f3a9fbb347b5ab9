package io.github.revokd.spring;

import jakarta.servlet.FilterChain;
import jakarta.servlet.ServletException;
import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpServletResponse;
import java.io.IOException;
import org.springframework.core.Ordered;
import org.springframework.core.annotation.Order;
import org.springframework.security.core.Authentication;
import org.springframework.security.core.context.SecurityContextHolder;
import org.springframework.web.filter.OncePerRequestFilter;
import org.springframework.web.util.WebUtils;

/** Checks the user's token if nothing else has, as for a filter outside the chains of Spring Security. */
@Order(Ordered.LOWEST_PRECEDENCE - 1)
final class LastFilter extends OncePerRequestFilter {
    private static final String SESSION_KEY = "SPRING_SECURITY_CONTEXT";

    private final Hooks hooks;

    LastFilter(Hooks hooks) {
        this.hooks = hooks;
    }

    @Override
    protected void doFilterInternal(HttpServletRequest request, HttpServletResponse response, FilterChain chain)
            throws IOException, ServletException {
        Request shared = RevokdFilter.current(request);
        Authentication user = SecurityContextHolder.getContext().getAuthentication();
        if (!Logins.isUser(user)) {
            shared.refuseLogoutInOutage();
        }
        Doubt.SESSION.warnIf((shared.accepted != null || shared.ownLogin && shared.allowed != null
                || !shared.found.isEmpty()) && WebUtils.getSessionAttribute(request, SESSION_KEY) != null);

        OwnLogin login = new OwnLogin(hooks, shared, null);
        login.unchecked(user, false).forEach(token -> login.judge(token, token.check(hooks.revokd(), shared)));
        if (login.rejection != null) {
            throw login.rejection;
        }
        shared.authenticated(shared.allowed);
        chain.doFilter(request, response);
        if (!Logins.isUser(user)) {
            shared.warnIfLogoutLacksToken();
        }

        // Spring Boot puts a filter that is a bean without an order behind this one.
        Authentication late = SecurityContextHolder.getContext().getAuthentication();
        if (late != user && Logins.isUser(late)) {
            Doubt.UNNAMED.warnIf(shared.named.isEmpty(), late.getClass().getSimpleName());
        }
    }
}
