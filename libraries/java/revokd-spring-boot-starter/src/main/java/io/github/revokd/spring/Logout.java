package io.github.revokd.spring;

import io.github.revokd.Revokd;
import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpServletResponse;
import java.util.List;
import java.util.Objects;
import org.springframework.security.core.Authentication;
import org.springframework.security.core.AuthenticationException;
import org.springframework.security.oauth2.server.resource.web.BearerTokenResolver;
import org.springframework.security.web.authentication.AuthenticationConverter;
import org.springframework.security.web.authentication.AuthenticationFilter;
import org.springframework.security.web.authentication.logout.LogoutFilter;
import org.springframework.security.web.authentication.logout.LogoutHandler;

/**
 * Makes Spring Security's logout revoke the request's token. Its filter runs before those that authenticate, so the
 * token is read as they would read it, and the node verifies it.
 */
record Logout(Hooks hooks, LogoutHandler handlers, List<?> filters) implements LogoutHandler {
    private static final String BEARER = "BearerTokenAuthenticationFilter";

    static void install(Hooks hooks, List<?> filters) {
        filters.stream().filter(LogoutFilter.class::isInstance).forEach(filter -> Internals.replace(
                filter, "handler", (kind, handlers) -> new Logout(hooks, (LogoutHandler) handlers, filters)));
    }

    /** The filter and its event may both lead here. */
    static void revoke(Revokd revokd, List<Token> tokens) {
        Request request = Request.current();
        tokens.stream().filter(token -> Token.parse(token.value()) != null && !request.loggedOut.contains(token))
                .forEach(token -> revokd.logout(token.value()));
        request.loggedOut = tokens;
    }

    @Override
    public void logout(HttpServletRequest http, HttpServletResponse response, Authentication user) {
        handlers.logout(http, response, user); // first, because those of the application may verify the token
        Request request = Request.current();
        List<Token> tokens = filters.stream().map(filter -> Token.parse(credentials(filter, http)))
                .filter(Objects::nonNull).distinct().toList();
        boolean resourceServer = filters.stream().anyMatch(filter -> Internals.kinds(filter).contains(BEARER));
        if (tokens.isEmpty() && !resourceServer) {
            tokens = user == null ? Logins.inHeader(request) : Logins.tokens(user, request);
        }
        revoke(hooks.revokd(), tokens);
    }

    /** Returns what a filter would authenticate, or null. */
    private static Object credentials(Object filter, HttpServletRequest http) {
        if (!(filter instanceof AuthenticationFilter generic ? generic.getRequestMatcher().matches(http)
                : Internals.kinds(filter).contains(BEARER))) {
            return null;
        }
        Object reader = Internals.get(filter, "authenticationConverter", "bearerTokenResolver");
        try {
            if (reader instanceof AuthenticationConverter converter) {
                Authentication sent = converter.convert(http);
                return sent == null ? null : sent.getCredentials();
            }
            return ((BearerTokenResolver) reader).resolve(http);
        } catch (AuthenticationException | IllegalArgumentException noToken) {
            return null;
        }
    }
}
