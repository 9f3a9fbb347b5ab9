package io.github.revokd.spring;

import io.github.revokd.RevokdException;
import java.util.List;
import java.util.Objects;
import java.util.function.Supplier;
import java.util.stream.Stream;

/** What the filters and the verifiers share about one request. */
final class Request {
    static final ThreadLocal<Request> OF_THREAD = new ThreadLocal<>();

    /** The header Revokd-After, or empty. */
    final String after;
    /** The header Authorization, or null. */
    final String authorization;
    /** Returns the values of all headers but Referer, and the query. */
    final Supplier<Stream<String>> sent;
    final Hidden hidden = new Hidden();
    /** Whether a filter of the application's own has set the user. */
    volatile boolean ownLogin;
    /** The tokens that have passed behind that filter. It may have verified any of them. */
    volatile List<Token> active = List.of();
    /** Whether the request is behind the last filter. */
    volatile boolean handling;
    /** Why a token is hidden that the handler has asked for, or null. It explains a failure of that handler. */
    volatile RevokdException missed;
    /** The token that has passed last, or null. */
    volatile Token allowed;
    /** The token that has passed {@link RevokdFilter#accepts} last, or null. */
    volatile Token accepted;
    /** Why a token was rejected in a check whose request went on, or null. */
    volatile RevokdException rejected;
    /** The tokens that Spring Security's logout has revoked. */
    volatile List<Token> loggedOut = List.of();

    private volatile Token login;

    Request(List<String> after, String authorization, Supplier<Stream<String>> sent) {
        this.after = String.join(",", after);
        this.authorization = authorization;
        this.sent = sent;
    }

    /** Returns one for a call outside the library's filters. */
    static Request none() {
        return new Request(List.of(), null, Stream::empty);
    }

    static Request current() {
        return Objects.requireNonNullElseGet(OF_THREAD.get(), Request::none);
    }

    /** Returns the first token that has authenticated a user, or null. A controller may verify others later. */
    Token login() {
        return login;
    }

    /** Notes that the application asks for a text that may be hidden. A logout must not find none in an outage. */
    void miss(String text) {
        RevokdException reason = handling ? hidden.reason(text) : null;
        if (reason == null) {
            return;
        }
        missed = ownLogin ? null : reason;
        if (reason.temporary()) {
            throw reason;
        }
    }

    void authenticated(Token token) {
        login = login == null ? token : login;
    }
}
