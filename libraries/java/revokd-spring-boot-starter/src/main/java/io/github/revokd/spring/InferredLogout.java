package io.github.revokd.spring;

import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpServletResponse;
import java.util.List;
import java.util.Objects;
import java.util.Set;
import java.util.function.Supplier;
import org.springframework.security.core.Authentication;
import org.springframework.security.core.AuthenticationException;
import org.springframework.security.oauth2.server.resource.web.BearerTokenResolver;
import org.springframework.security.web.authentication.AuthenticationConverter;
import org.springframework.security.web.authentication.AuthenticationFilter;
import org.springframework.security.web.authentication.logout.CompositeLogoutHandler;
import org.springframework.security.web.authentication.logout.LogoutFilter;
import org.springframework.security.web.authentication.logout.LogoutHandler;
import org.springframework.util.function.SingletonSupplier;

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
        if (!request.statedLogout) {
            request.refuseIfUnchecked();
            List<Token> login = hooks.places.toLogOut(user, request);
            boolean session = Logins.inSession(user, request);
            revoke(new Revocations(hooks, login, request, session, request.acceptedLogin(), List.of()), true);
        }
    }

    static void revoke(Revocations revocations, boolean needsLogin) {
        for (Token token : revocations.tokens()) {
            if (revocations.due(token)) {
                revocations.revoke(token);
            }
        }
        revocations.end(needsLogin);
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

        Supplier<Asked> asked = SingletonSupplier.of(() -> ask(http, response));
        List<Token> ofServer = tokens;
        request.laterLogins = tokens.isEmpty() ? hooks.places.tokens(request) : tokens;
        if (!tokens.isEmpty() || later.stream().anyMatch(OwnFilter.class::isInstance)) {
            request.filtersReadCookies =
                    () -> ofServer.isEmpty() && asked.get().user == null && asked.get().read.contains("Cookie");
        }
        if (stated) {
            handlers.logout(http, response, user);
            return;
        }

        boolean needsLogin = user == null || !tokens.isEmpty(); // Otherwise an HTTP session ends.
        boolean session = tokens.isEmpty() && Logins.inSession(user, request);
        List<Token> sent = Logins.sent(request);
        boolean own = false;
        if (tokens.isEmpty() && filters.stream().noneMatch(filter -> Internals.kinds(filter).contains(BEARER))) {
            own = filters.stream().anyMatch(OwnFilter.class::isInstance);
            tokens = hooks.places.toLogOut(user, request);
            tokens = tokens.isEmpty() && !sent.isEmpty() ? ofOwnFilters(asked, sent) : tokens;
        }
        Doubt.EMPTY_LOGOUT.warnIf(tokens.isEmpty() && sent.isEmpty() && user == null);

        handlers.logout(http, response, user); // first, because those of the application may verify the token
        if (request.statedLogout) { // One of them has called a RevokdLogoutHandler.
            return;
        }

        List<String> cookies = response.getHeaders("Set-Cookie").stream().map(line -> line.split("=")[0]).toList();
        revoke(new Revocations(hooks, tokens, request, session, own, cookies), needsLogin);
    }

    /** The user that the application's own filters would set, or null, and the headers that they have read. */
    private record Asked(Authentication user, Set<String> read) { }

    private Asked ask(HttpServletRequest http, HttpServletResponse response) {
        Request request = Request.current();
        RecordingRequest recording = new RecordingRequest(http);
        List<String> hidden = List.copyOf(request.hidden.tokens());
        Authentication user = later.stream().filter(OwnFilter.class::isInstance).map(OwnFilter.class::cast)
                .map(own -> own.ask(recording, response)).filter(Logins::isUser).findFirst().orElse(null);
        request.hidden.tokens().retainAll(hidden); // The application's handlers run before those filters.
        return new Asked(user, recording.read);
    }

    /** Returns the login among the JWTs that were sent. Another may be a gateway's, which all users share. */
    private List<Token> ofOwnFilters(Supplier<Asked> asked, List<Token> sent) {
        Request request = Request.current();
        List<Token> known = hooks.places.tokens(request);
        if (known.size() == 1) {
            return known;
        }

        // Earlier requests do not tell, as in the first one after a start. So the filters are asked.
        Authentication user = asked.get().user;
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
        List<Token> read = Logins.sent(request.withHeaders(asked.get().read));
        if (user == null ? own == 1 && !asked.get().read.isEmpty() : !read.isEmpty()) {
            return Places.guess(read, user, request);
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
