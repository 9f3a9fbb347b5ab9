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
    /** Returns the values of all headers, and the query. */
    final Supplier<Stream<String>> sent;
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

    void authenticated(Token token) {
        login = login == null ? token : login;
    }
}
