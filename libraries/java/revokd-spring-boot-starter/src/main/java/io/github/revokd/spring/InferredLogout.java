package io.github.revokd.spring;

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
import org.springframework.security.web.authentication.logout.CompositeLogoutHandler;
import org.springframework.security.web.authentication.logout.LogoutFilter;
import org.springframework.security.web.authentication.logout.LogoutHandler;

/**
 * Makes Spring Security's logout revoke the request's tokens, unless it has a {@link RevokdLogoutHandler}. Its filter
 * runs before those that authenticate, so the login is read as they would read it. See {@link Verification}.
 */
record InferredLogout(Hooks hooks, LogoutHandler handlers, List<?> filters, List<?> later) implements LogoutHandler {
    private static final String BEARER = "BearerTokenAuthenticationFilter";

    static void install(Hooks hooks, List<?> filters) {
        filters.stream().filter(LogoutFilter.class::isInstance).forEach(filter -> Internals.replace(filter, "handler",
                (kind, handlers) -> new InferredLogout(hooks, (LogoutHandler) handlers, filters,
                        filters.subList(filters.indexOf(filter), filters.size()))));
    }

    private static boolean isStated(Object handler) {
        return handler instanceof RevokdLogoutHandler || handler instanceof CompositeLogoutHandler
                && ((List<?>) Internals.get(handler, "logoutHandlers")).stream().anyMatch(InferredLogout::isStated);
    }

    static void afterEvent(Hooks hooks, Authentication user) {
        Request request = Request.current();
        List<Token> login = request.statedLogout ? List.of() : hooks.places.toLogOut(user, request);
        if (!login.isEmpty()) {
            List<Token> others = InferredTokens.beside(login, request);
            revoke(hooks, login, true, others);
            revoke(hooks, others, false, login);
        }
    }

    /** The filter and its event may both lead here. Another call revokes the tokens in rest. */
    private static void revoke(Hooks hooks, List<Token> found, boolean required, List<Token> rest) {
        Request request = Request.current();
        List<Token> tokens = found.stream()
                .filter(token -> Token.parse(token.value()) != null && !request.loggedOut.contains(token)).toList();
        Revocations revocations = new Revocations(tokens, required);
        Verification verification = Verification.ofInferred(hooks.revokd(), required ? found : List.of(), request);
        for (Token token : tokens) {
            String refresh = InferredTokens.refreshFor(token.value(), found, rest);
            try {
                verification.logOut(verified -> {
                    if (!verified.isEmpty() || refresh != null) {
                        hooks.revokd().write(Verification.logout(token.value(), refresh, verified));
                    } else {
                        hooks.revokd().logout(token.value());
                    }
                });
            } catch (RevokdException.Refused refusal) {
                revocations.refused(refusal);
            }
        }
        request.loggedOut.addAll(found);
    }

    @Override
    public void logout(HttpServletRequest http, HttpServletResponse response, Authentication user) {
        Request request = Request.current();
        try (LentRequest lent = new LentRequest(http)) {
            if (request.login == null) { // Only the resource server's, because another filter may check a gateway.
                request.managers = () -> filters.stream().filter(filter -> Internals.kinds(filter).contains(BEARER))
                        .map(filter -> ManagersFilter.manager(filter, lent.view())).filter(Objects::nonNull).toList();
            }
            logOut(request, http, response, user);
        }
    }

    private void logOut(Request request, HttpServletRequest http, HttpServletResponse response, Authentication user) {
        boolean stated = isStated(handlers);
        List<Token> tokens = List.of();
        try {
            tokens = filters.stream().map(filter -> Token.parse(credentials(filter, http)))
                    .filter(Objects::nonNull).distinct().toList();
        } catch (RuntimeException ofResolver) {
            if (!stated) { // A handler needs no resolver, which may throw for a request without an access token.
                throw ofResolver;
            }
        }

        request.laterLogins = tokens.isEmpty() ? hooks.places.tokens(request) : tokens;
        if (stated) {
            handlers.logout(http, response, user);
            return;
        }

        boolean required = user == null || !tokens.isEmpty(); // Otherwise an HTTP session ends.
        List<Token> sent = Logins.sent(request);
        boolean own = false;
        if (tokens.isEmpty() && filters.stream().noneMatch(filter -> Internals.kinds(filter).contains(BEARER))) {
            own = filters.stream().anyMatch(OwnFilter.class::isInstance);
            tokens = hooks.places.toLogOut(user, request);
            tokens = tokens.isEmpty() && !sent.isEmpty() ? ofOwnFilters(http, response, sent) : tokens;
        }
        Doubt.EMPTY_LOGOUT.warnIf(tokens.isEmpty() && sent.isEmpty() && user == null);

        handlers.logout(http, response, user); // first, because those of the application may verify the token
        if (request.statedLogout) { // One of them has called a RevokdLogoutHandler.
            return;
        }

        List<Token> others = InferredTokens.beside(tokens, request, own, response.getHeaders("Set-Cookie"));
        try {
            revoke(hooks, tokens, required, others);
        } catch (RevokdException.Refused refusal) { // An access token of a former key must not save the refresh token.
            revoke(hooks, others, false, tokens);
            throw refusal;
        }
        revoke(hooks, others, false, tokens);
    }

    /** Returns the login among the JWTs that were sent. Another may be a gateway's, which all users share. */
    private List<Token> ofOwnFilters(HttpServletRequest http, HttpServletResponse response, List<Token> sent) {
        Request request = Request.current();
        List<Token> known = hooks.places.tokens(request);
        if (known.size() == 1) {
            return known;
        }

        // Earlier requests do not tell, as in the first one after a start. So the filters are asked.
        RecordingRequest recording = new RecordingRequest(http);
        List<String> hidden = List.copyOf(request.hidden.tokens());
        Authentication user = later.stream().filter(OwnFilter.class::isInstance).map(OwnFilter.class::cast)
                .map(own -> own.ask(recording, response)).filter(Logins::isUser).findFirst().orElse(null);
        request.hidden.tokens().retainAll(hidden); // The application's handlers run before those filters.
        Token named = Logins.named(user, request);
        List<Token> tokens = named == null ? List.copyOf(request.named) : List.of(named);
        if (!tokens.isEmpty()) {
            hooks.places.learn(tokens.get(0), request);
            return tokens;
        }
        if (user == null && !hooks.places.known.isEmpty()) {
            return Logins.preferHeader(known, request);
        }

        // A header that the filter has not read holds no login. Of several filters, one may have skipped this path.
        long own = filters.stream().filter(OwnFilter.class::isInstance).count();
        List<Token> read = Logins.sent(request.withHeaders(recording.read));
        if (user == null ? own == 1 && !recording.read.isEmpty() : !read.isEmpty()) {
            return Logins.preferHeader(read, request);
        }

        // The fallback, for an application that names no token.
        return own > 0 ? Logins.preferHeader(sent, request) : Logins.inHeader(request);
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
