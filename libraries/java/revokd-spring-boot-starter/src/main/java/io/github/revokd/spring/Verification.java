package io.github.revokd.spring;

import io.github.revokd.Receipt;
import io.github.revokd.RevokdException;
import io.github.revokd.Write;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Queue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.ThreadPoolExecutor;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.Consumer;
import java.util.function.Function;
import java.util.function.Predicate;
import java.util.function.Supplier;
import java.util.stream.Stream;
import org.springframework.scheduling.concurrent.CustomizableThreadFactory;
import org.springframework.util.function.SingletonSupplier;

/**
 * Repeats a logout that the node has refused, and states which tokens are verified. No resolver, decoder or verifier
 * runs before that, because it may wait for an issuer's keys, which the node may have already.
 */
final class Verification {
    private static final String[] NONE = {};
    private static final int THREADS = 32;
    private static final int PATIENCE = 3; // seconds
    /** A verifier may fetch keys. That must not block an event loop, and a silent issuer must not stop a logout. */
    private static final ThreadPoolExecutor POOL = pool();

    private final Predicate<RevokdException.Refused> curable;
    /** Whether to verify first, because the node has no key and would audit a refusal for each logout. */
    private final AtomicBoolean keyless;
    /** The first call begins to verify. */
    private final Supplier<CompletableFuture<String[]>> accepted;

    private Verification(List<String> tokens, Request request, List<Predicate<String>> ofApplication,
            Predicate<RevokdException.Refused> curable, AtomicBoolean keyless) {
        this.curable = curable;
        this.keyless = keyless;
        accepted = SingletonSupplier.of(() -> verify(tokens, request, ofApplication));
    }

    /** For the tokens that a handler names. All logouts of that handler share keyless. */
    static Verification ofNamed(
            List<String> tokens, Request request, List<Predicate<String>> ofApplication, AtomicBoolean keyless) {
        return new Verification(tokens, request, ofApplication, Verification::aboutKey, keyless);
    }

    /**
     * For an inferred logout. Its login may be a gateway's token, which all users share and only the node's refusal
     * saves. So it never overrides a key, and states nothing beside another JWT.
     */
    static Verification ofInferred(List<Token> login, Request request) {
        boolean alone = login.size() == 1 && login.containsAll(Logins.sent(request));
        return new Verification(alone ? List.of(login.get(0).value()) : List.of(), request, List.of(),
                Verification::withoutKey, new AtomicBoolean());
    }

    /** Returns the repeat of an inferred logout. It may reach another node, which has a key. */
    static Write ifKeyless(String token) {
        return Write.of("Logout", Map.of("token", token, "scope", "LOGOUT_SCOPE_SESSION", "verifiedIfKeyless", true));
    }

    /** Calls a logout with the tokens to state, which are usually none at first. */
    void logOut(Consumer<String[]> logout) {
        if (keyless.get()) {
            logout.accept(accepted.get().join());
            return;
        }
        try {
            logout.accept(NONE);
        } catch (RevokdException.Refused refusal) {
            String[] verified = curable.test(refusal) ? accepted.get().join() : NONE;
            if (verified.length == 0) {
                throw refusal;
            }
            logout.accept(verified);
            keyless.set(withoutKey(refusal));
        }
    }

    /** Is logOut without blocking. To cancel the result, as when a client hangs up, does not stop the logout. */
    CompletableFuture<Receipt> logOutAsync(Function<String[], CompletableFuture<Receipt>> logout) {
        if (keyless.get()) {
            return accepted.get().thenCompose(logout).copy();
        }
        CompletableFuture<Receipt> first = logout.apply(NONE);
        return first.exceptionallyCompose(failure -> {
            if (!(failure.getCause() instanceof RevokdException.Refused refusal) || !curable.test(refusal)) {
                return first;
            }
            return accepted.get().thenCompose(verified -> verified.length == 0 ? first : logout.apply(verified)
                    .whenComplete((receipt, again) -> keyless.set(again == null && withoutKey(refusal))));
        }).copy();
    }

    private static boolean aboutKey(RevokdException.Refused refusal) {
        return Stream.of("signature", "algorithm", "unknown_key", "unknown_issuer")
                .anyMatch(kind -> kind.equals(refusal.kind()));
    }

    private static boolean withoutKey(RevokdException.Refused refusal) {
        return "unknown_issuer".equals(refusal.kind()) && "unverified".equals(refusal.valueKind());
    }

    /** Finds the tokens that a verifier of the application accepts, or a decoder of the request's login. */
    private CompletableFuture<String[]> verify(
            List<String> tokens, Request request, List<Predicate<String>> ofApplication) {
        if (tokens.isEmpty()) {
            return CompletableFuture.completedFuture(NONE);
        }
        List<Predicate<String>> verifiers = new ArrayList<>(ofApplication);
        Supplier<List<?>> managers = SingletonSupplier.of(request.managers);
        verifiers.add(token -> Logins.JOSE && Decoders.accept(managers.get(), token));

        // After the timeout, the tokens so far count, and a task that has not begun is skipped.
        Queue<String> found = new ConcurrentLinkedQueue<>();
        return CompletableFuture.runAsync(() -> tokens.stream().filter(token -> new Token(token).signed())
                        .filter(token -> verifiers.stream().anyMatch(verifier -> accepts(verifier, token)))
                        .forEach(found::add), POOL)
                .orTimeout(PATIENCE, TimeUnit.SECONDS).handle((done, failure) -> {
                    if (failure != null) { // The node may have a key by now, so the next logout does not wait first.
                        keyless.set(false);
                    }
                    return found.toArray(String[]::new);
                });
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
