package io.github.revokd.spring;

import io.github.revokd.Receipt;
import io.github.revokd.RevokdException;
import java.util.ArrayList;
import java.util.Collection;
import java.util.List;
import java.util.Queue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.ThreadPoolExecutor;
import java.util.concurrent.TimeUnit;
import java.util.function.Consumer;
import java.util.function.Function;
import java.util.function.Predicate;
import org.springframework.scheduling.concurrent.CustomizableThreadFactory;

/**
 * Finds the tokens of a logout that may be stated as verified. The node verifies the others, if it has a key.
 *
 * <p>A verifier may wait for an issuer's keys, which the node may have already. So a logout does not wait for a slow
 * one, unless the node refuses the logout without it.
 */
final class Verification {
    private static final String[] NONE = {};
    private static final int HEAD_START = 100; // milliseconds
    private static final int THREADS = 32;
    private static final int PATIENCE = 3; // seconds
    /** A verifier may fetch keys. That must not block an event loop, and a silent issuer must not stop a logout. */
    private static final ThreadPoolExecutor POOL = pool();

    private final CompletableFuture<String[]> accepted;
    /** Is accepted, or null if that takes longer than the head start. */
    private final CompletableFuture<String[]> early;

    /** Begins to find the tokens that a verifier of the application accepts, or a decoder of the request's login. */
    Verification(List<String> tokens, Request request, Collection<Predicate<String>> ofApplication) {
        accepted = accepted(tokens, request, ofApplication);
        early = accepted.copy().completeOnTimeout(null, HEAD_START, TimeUnit.MILLISECONDS);
    }

    /** Calls a logout with the verified tokens. */
    void logOut(Consumer<String[]> logout) {
        String[] verified = early.join();
        try {
            logout.accept(verified == null ? NONE : verified);
        } catch (RevokdException.Refused refusal) {
            if (verified != null || accepted.join().length == 0) {
                throw refusal;
            }
            logout.accept(accepted.join());
        }
    }

    /** Is logOut without blocking. To cancel the result, as when a client hangs up, does not stop the logout. */
    CompletableFuture<Receipt> logOutAsync(Function<String[], CompletableFuture<Receipt>> logout) {
        return early.thenCompose(verified -> {
            if (verified != null) {
                return logout.apply(verified);
            }
            CompletableFuture<Receipt> first = logout.apply(NONE);
            return first.exceptionallyCompose(failure -> failure.getCause() instanceof RevokdException.Refused
                    ? accepted.thenCompose(late -> late.length == 0 ? first : logout.apply(late)) : first);
        }).copy();
    }

    private static CompletableFuture<String[]> accepted(
            List<String> tokens, Request request, Collection<Predicate<String>> ofApplication) {
        List<Predicate<String>> verifiers = new ArrayList<>(ofApplication);
        if (Logins.JOSE && !request.managers.isEmpty()) {
            verifiers.add(token -> Decoders.accept(request.managers, token));
        }
        if (tokens.isEmpty() || verifiers.isEmpty()) {
            return CompletableFuture.completedFuture(NONE);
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
