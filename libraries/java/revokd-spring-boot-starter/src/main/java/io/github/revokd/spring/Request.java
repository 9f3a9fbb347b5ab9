package io.github.revokd.spring;

import io.github.revokd.RevokdException;
import java.util.List;

/** What the filters and the decoders share about one request. */
final class Request {
    static final ThreadLocal<Request> OF_THREAD = new ThreadLocal<>();

    /** The header Revokd-After, or empty. */
    final String after;
    /** The Jwt that has passed last. The type is left out, because not every application has Spring Security. */
    volatile Object allowed;
    /** Why a token was rejected in a check whose request went on, or null. */
    volatile RevokdException rejected;

    Request(List<String> after) {
        this.after = String.join(",", after);
    }
}
