package io.github.revokd.spring;

import io.github.revokd.spring.fallback.HidingRequest;
import jakarta.servlet.FilterChain;
import jakarta.servlet.ServletException;
import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpServletResponse;
import java.io.IOException;
import org.springframework.core.Ordered;
import org.springframework.core.annotation.Order;
import org.springframework.security.core.Authentication;
import org.springframework.security.core.context.SecurityContext;
import org.springframework.security.core.context.SecurityContextHolder;
import org.springframework.web.filter.OncePerRequestFilter;
import org.springframework.web.util.WebUtils;

/** Checks the user's token if nothing else has, as for a filter outside the chains of Spring Security. */
@Order(Ordered.LOWEST_PRECEDENCE) // Among those without an order, the application's filters come first.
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
        if (shared.ownLogin && WebUtils.getSessionAttribute(request, SESSION_KEY) instanceof SecurityContext kept
                && kept.getAuthentication() == user
                && (shared.allowed != null || shared.found.stream().anyMatch(token -> Logins.isOf(token, user)))) {
            WebUtils.setSessionAttribute(request, SESSION_KEY, null);
            throw new Bypassed("the login of a JWT is also kept in an HTTP session, which no revocation ends: add"
                    + " http.sessionManagement(s -> s.sessionCreationPolicy(SessionCreationPolicy.STATELESS)),"
                    + " and do not save that security context yourself");
        }

        OwnLogin login = new OwnLogin(hooks, shared, null);
        login.unchecked(user, false).forEach(token -> login.judge(token, token.check(hooks.revokd(), shared)));
        if (login.rejection != null) {
            throw login.rejection;
        }
        shared.authenticated(shared.allowed);
        chain.doFilter(request, response);
        if (shared.revoked != null && !Logins.isUser(user) && !HidingRequest.atLogout(request)) {
            shared.warnIfLogoutLacksToken();
        }
    }
}
