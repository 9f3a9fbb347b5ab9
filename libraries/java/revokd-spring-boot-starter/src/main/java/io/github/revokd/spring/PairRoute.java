package io.github.revokd.spring;

import io.github.revokd.Verdict;
import io.github.revokd.internal.Uses;
import java.util.HashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.Consumer;
import org.springframework.core.MethodParameter;
import org.springframework.web.bind.annotation.CookieValue;
import org.springframework.web.bind.annotation.RequestHeader;
import org.springframework.web.bind.annotation.ValueConstants;
import org.springframework.web.method.HandlerMethod;

/**
 * A controller method whose parameters may hold a login and a second token, as those of a renewal or a logout do. It
 * sees a revoked login beside a good second token, but succeeds only if it has had that one checked or logged out.
 */
final class PairRoute {
    private final String name;
    /** Whether each header and cookie is required, by the keys of {@link Request#places}. */
    private final Map<String, Boolean> places = new HashMap<>();
    /** Whether each successful call that saw its login has used the second token. It is null before the first. */
    private final AtomicReference<Boolean> usesSecond = new AtomicReference<>();

    PairRoute(HandlerMethod method) {
        name = method.getBeanType().getSimpleName() + "." + method.getMethod().getName();
        for (MethodParameter parameter : method.getMethodParameters()) {
            RequestHeader header = parameter.getParameterAnnotation(RequestHeader.class);
            CookieValue cookie = parameter.getParameterAnnotation(CookieValue.class);
            if (header != null) {
                places.put(name(header.name(), parameter).toLowerCase(Locale.ROOT),
                        header.required() && required(header.defaultValue(), parameter));
            } else if (cookie != null) {
                places.put(Request.COOKIE + " " + name(cookie.name(), parameter),
                        cookie.required() && required(cookie.defaultValue(), parameter));
            }
        }
    }

    boolean takesTwo() {
        return places.size() > 1;
    }

    /** Returns null unless the parameters have the login that a filter has named, and one more JWT of its user. */
    Call call(Request request) {
        List<Token> tokens = request.named.isEmpty() ? List.of() : Logins.in(request, places::containsKey);
        List<Token> logins = tokens.stream().filter(request.named::contains).toList();
        String user = logins.size() == 1 && tokens.size() > 1 ? InferredTokens.subject(logins.get(0)) : null;
        List<Token> others = tokens.stream()
                .filter(token -> user != null && !logins.contains(token) && user.equals(InferredTokens.subject(token)))
                .toList();
        return others.size() == 1 ? new Call(request, logins.get(0), others.get(0)) : null;
    }

    private static String name(String stated, MethodParameter parameter) {
        return stated.isEmpty() ? parameter.getParameter().getName() : stated;
    }

    private static boolean required(String defaultValue, MethodParameter parameter) {
        return defaultValue.equals(ValueConstants.DEFAULT_NONE) && !parameter.isOptional();
    }

    /** One request to the route. */
    final class Call implements Consumer<Object> {
        final Token second;
        /** Whether the route sees the revoked login. */
        volatile boolean shown;

        private final Request request;
        private final Token login;
        private volatile boolean used;

        private Call(Request request, Token login, Token second) {
            this.request = request;
            this.login = login;
            this.second = second;
        }

        /** Reports whether the login is revoked, and the route is to see it if the second token is good. */
        boolean wantsLogin() {
            if (request.hidden.shows(login.value())) {
                return false;
            }
            // A route that can run without the login may work best that way, so only a required one gets a trial.
            Boolean seen = usesSecond.get();
            boolean wants = seen != null ? seen
                    : Logins.in(request, place -> places.getOrDefault(place, false)).contains(login);
            Doubt.HIDDEN.warnIf(!wants, name);
            return wants;
        }

        /** ofSecond is from checkNow, for which the node also verifies the signature. */
        void show(Verdict ofSecond) {
            shown = ofSecond.kind() == Verdict.Kind.ACTIVE && request.hidden.tokens().removeIf(login.value()::equals);
        }

        void begin() {
            Uses.LISTENERS.add(this);
        }

        @Override
        public void accept(Object token) {
            if (second.value().equals(token)) {
                used = true;
            }
        }

        /** Call it before the response leaves. If that may rest on the revoked login alone, it discards and throws. */
        void judge(int status, Runnable discard) {
            if (status >= 400 || !request.hidden.shows(login.value())) {
                return;
            }
            usesSecond.updateAndGet(seen -> used && !Boolean.FALSE.equals(seen));
            if (shown && !used) {
                Doubt.HIDDEN.warnIf(true, name);
                discard.run();
                throw request.revoked;
            }
        }

        void end() {
            Uses.LISTENERS.remove(this);
        }
    }
}
