package io.github.revokd.spring;

import io.github.revokd.Revokd;
import io.github.revokd.RevokdException;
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
    static void revoke(Revokd revokd, List<Token> found, boolean required) {
        Request request = Request.current();
        List<Token> tokens = found.stream()
                .filter(token -> Token.parse(token.value()) != null && !request.loggedOut.contains(token)).toList();
        Revocations revocations = new Revocations(tokens, required);
        for (Token token : tokens) {
            try {
                revokd.logout(token.value());
            } catch (RevokdException.Refused refusal) {
                revocations.refused(refusal);
            }
        }
        request.loggedOut = found;
    }

    @Override
    public void logout(HttpServletRequest http, HttpServletResponse response, Authentication user) {
        handlers.logout(http, response, user); // first, because those of the application may verify the token
        Request request = Request.current();
        List<Token> tokens = filters.stream().map(filter -> Token.parse(credentials(filter, http)))
                .filter(Objects::nonNull).distinct().toList();
        boolean resourceServer = filters.stream().anyMatch(filter -> Internals.kinds(filter).contains(BEARER));
        if (tokens.isEmpty() && !resourceServer) {
            tokens = Logins.toLogOut(user, request);
        }
        boolean required = user == null || !tokens.isEmpty(); // Otherwise an HTTP session has ended.
        if (tokens.isEmpty()) {
            List<Token> sent = Logins.sent(request).toList();
            if (!resourceServer) {
                tokens = filters.stream().anyMatch(OwnFilter.class::isInstance) ? Logins.preferHeader(sent, request)
                        : Logins.inHeader(request);
            }
            boolean missed = !tokens.containsAll(sent);
            Doubt.LOGOUT.warnIf(() -> missed);
            Doubt.EMPTY_LOGOUT.warnIf(() -> user == null && sent.isEmpty());
        }
        revoke(hooks.revokd(), tokens, required);
    }

    /** Returns what a filter would authenticate, or null. */
    private static Object credentials(Object any, HttpServletRequest http) {
        Object filter = any instanceof OwnFilter own ? own.filter() : any;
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
