package io.github.revokd.spring;

import jakarta.servlet.Filter;
import jakarta.servlet.FilterChain;
import jakarta.servlet.ServletException;
import jakarta.servlet.ServletRequest;
import jakarta.servlet.ServletResponse;
import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpServletResponse;
import java.io.IOException;
import org.springframework.core.Ordered;
import org.springframework.security.core.Authentication;
import org.springframework.security.core.context.SecurityContext;
import org.springframework.security.core.context.SecurityContextHolder;
import org.springframework.web.filter.OncePerRequestFilter;
import org.springframework.web.util.WebUtils;

/**
 * Checks the user's token if nothing else has, as for a filter outside the chains of Spring Security. One runs before
 * the filters that have no order, because they may answer by themselves. One runs after, because they may set the user.
 */
final class LastFilter extends OncePerRequestFilter implements Ordered {
    private static final String SESSION_KEY = "SPRING_SECURITY_CONTEXT";

    private final Hooks hooks;
    private final int order;

    /** Ends each chain of Spring Security, to tell its user from that of a filter outside. */
    record ChainEnd(boolean needsLogin) implements Filter, Checked {
        @Override
        public void doFilter(ServletRequest request, ServletResponse response, FilterChain chain)
                throws IOException, ServletException {
            Request.current().needsLogin = needsLogin;
            Request.current().chainLogin = Logins.isUser(SecurityContextHolder.getContext().getAuthentication());
            chain.doFilter(request, response);
        }
    }

    LastFilter(Hooks hooks, int order) {
        this.hooks = hooks;
        this.order = order;
    }

    @Override
    public int getOrder() {
        return order;
    }

    @Override
    protected void doFilterInternal(HttpServletRequest request, HttpServletResponse response, FilterChain chain)
            throws IOException, ServletException {
        Request shared = RevokdFilter.current(request);
        Authentication user = SecurityContextHolder.getContext().getAuthentication();
        hooks.requireLogouts(shared, Logins.isUser(user) && user != shared.checkedUser);
        if (!Logins.isUser(user)) {
            shared.refuseLogoutInOutage();
        } else if (user != shared.checkedUser) {
            check(user, request, shared);
        }
        shared.authenticated(shared.allowed);
        // Before the last place, another filter may still log the request in, and the route then needs that login.
        if (order == LOWEST_PRECEDENCE && !Logins.isUser(user) && shared.hidesLogin() && shared.isLogout()) {
            InferredLogout.revoke(new Revocations(hooks, shared), true);
        }
        chain.doFilter(request, response);
    }

    private void check(Authentication user, HttpServletRequest request, Request shared) {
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
        shared.checkedUser = user;
    }
}
