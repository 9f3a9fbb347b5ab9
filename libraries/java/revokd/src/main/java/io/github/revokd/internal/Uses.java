package io.github.revokd.internal;

import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.Consumer;

/** Tells the Spring starter which tokens pass allowNow or rotate, or are logged out. This package is no API. */
public final class Uses {
    /** They are not tied to a thread, because a route on WebFlux calls from any. */
    public static final Set<Consumer<Object>> LISTENERS = ConcurrentHashMap.newKeySet();

    private Uses() { }

    public static void note(Object token) {
        LISTENERS.forEach(listener -> listener.accept(token));
    }
}
