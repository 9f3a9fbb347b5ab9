package io.github.revokd.spring;

import java.util.ArrayList;
import java.util.Collection;
import java.util.List;
import java.util.Queue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.ThreadPoolExecutor;
import java.util.concurrent.TimeUnit;
import java.util.function.Predicate;
import org.springframework.scheduling.concurrent.CustomizableThreadFactory;

/** Finds the tokens of a logout that may be stated as verified. The node verifies the others, if it has a key. */
final class Verifiers {
    private static final int THREADS = 32;
    private static final int PATIENCE = 3; // seconds
    /** A verifier may fetch keys. That must not block an event loop, and a silent issuer must not stop a logout. */
    private static final ThreadPoolExecutor POOL = pool();

    private Verifiers() { }

    /** Returns the tokens that one of the application's verifiers accepts, or a decoder of the request's login. */
    static CompletableFuture<String[]> accepted(
            List<String> tokens, Request request, Collection<Predicate<String>> ofApplication) {
        List<Predicate<String>> verifiers = new ArrayList<>(ofApplication);
        if (Logins.JOSE && !request.managers.isEmpty()) {
            verifiers.add(token -> Decoders.accept(request.managers, token));
        }
        if (tokens.isEmpty() || verifiers.isEmpty()) {
            return CompletableFuture.completedFuture(new String[0]);
        }

        // After the timeout, the tokens so far count, and a task that has not begun is skipped.
        Queue<String> accepted = new ConcurrentLinkedQueue<>();
        return CompletableFuture.runAsync(() -> tokens.stream().filter(token -> new Token(token).signed())
                        .filter(token -> verifiers.stream().anyMatch(verifier -> accepts(verifier, token)))
                        .forEach(accepted::add), POOL)
                .orTimeout(PATIENCE, TimeUnit.SECONDS).handle((done, failure) -> accepted.toArray(String[]::new));
    }

    private static boolean accepts(Predicate<String> verifier, String token) {
        try {
            return verifier.test(token);
        } catch (RuntimeException rejection) {
            return Logins.JOSE && Decoders.onlyEnded(rejection);
        }
    }

    private static ThreadPoolExecutor pool() {
        var threads = new CustomizableThreadFactory("revokd-verify-");
        threads.setDaemon(true);
        var pool = new ThreadPoolExecutor(THREADS, THREADS, 10, TimeUnit.SECONDS, new LinkedBlockingQueue<>(), threads);
        pool.allowCoreThreadTimeOut(true);
        return pool;
    }
}
