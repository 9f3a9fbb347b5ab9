package io.github.revokd.spring;

import static java.lang.Boolean.TRUE;

import io.github.revokd.Keyless;
import io.github.revokd.Receipt;
import io.github.revokd.Revokd;
import io.github.revokd.RevokdException;
import io.github.revokd.Write;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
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
 * Marks the tokens of a logout as verified, if the node has no key or has refused them. No resolver, decoder or
 * verifier runs otherwise, because it may wait for an issuer's keys, which the node may have already.
 */
final class Verification {
    private static final Map<String, Boolean> NONE = Map.of();
    private static final int THREADS = 32;
    private static final int PATIENCE = 3; // seconds
    /** A verifier may fetch keys. That must not block an event loop, and a silent issuer must not stop a logout. */
    private static final ThreadPoolExecutor POOL = pool();

    /** Only the application's own verifiers overrule a node's key. A decoder may be for a gateway or a partner. */
    private final boolean overrules;
    /** Whether an earlier logout has shown that the node has no key. */
    private final AtomicBoolean keyless;
    /** Whether to verify first, because the node has no key and would audit a refusal. The first call may ask it. */
    private final Supplier<CompletableFuture<Boolean>> verifiesFirst;
    private final Supplier<CompletableFuture<Boolean>> verifiesFirstAsync;
    /** The accepted tokens, each with whether it overrules a key. The first call begins to verify. */
    private final Supplier<CompletableFuture<Map<String, Boolean>>> accepted;
    private final List<String> tokens;
    /** The tokens whose signature the application has rejected so far. */
    private final Set<String> rejected = ConcurrentHashMap.newKeySet();

    /** All logouts of a handler share keyless. */
    Verification(Revokd revokd, List<String> tokens, Supplier<List<?>> managers, List<Predicate<String>> ofApplication,
            AtomicBoolean keyless) {
        this.tokens = tokens;
        this.keyless = keyless;
        verifiesFirst = SingletonSupplier.of(() -> ask(revokd, true));
        verifiesFirstAsync = SingletonSupplier.of(() -> ask(revokd, false));
        overrules = !ofApplication.isEmpty();
        accepted = SingletonSupplier.of(() -> verify(managers, ofApplication));
    }

    /** For an inferred logout. It states nothing beside another JWT, because its login may then be a gateway's. */
    static Verification ofInferred(Revokd revokd, List<Token> login, Request request) {
        boolean alone = login.size() == 1 && login.containsAll(Logins.sent(request));
        return new Verification(revokd, alone ? List.of(login.get(0).value()) : List.of(), request.managers, List.of(),
                new AtomicBoolean());
    }

    /** Is {@link Write#logout} with the statements. A repeat may reach another node, which has a key. */
    static Write logout(String token, String refresh, Map<String, Boolean> verified) {
        Map<String, Object> body = new HashMap<>(Map.of("token", token, "scope", "LOGOUT_SCOPE_SESSION"));
        if (verified.containsKey(token)) {
            body.put(verified.get(token) ? "verified" : "verifiedIfKeyless", true);
        }
        if (refresh != null) {
            body.put("refreshToken", refresh);
            if (verified.containsKey(refresh)) {
                body.put(verified.get(refresh) ? "refreshTokenVerified" : "refreshTokenVerifiedIfKeyless", true);
            }
        }
        return Write.of("Logout", body);
    }

    /** Calls a logout with the tokens to state, which are usually none at first. */
    void logOut(Consumer<Map<String, Boolean>> logout) {
        if (verifiesFirst.get().join()) {
            logout.accept(accepted.get().join());
            return;
        }
        try {
            logout.accept(NONE);
        } catch (RevokdException.Refused refusal) {
            Map<String, Boolean> verified = curable(refusal) ? accepted.get().join() : NONE;
            if (verified.isEmpty()) {
                throw refusal;
            }
            logout.accept(verified);
            keyless.set(Keyless.caused(refusal));
        }
    }

    /** Is logOut without blocking. To cancel the result, as when a client hangs up, does not stop the logout. */
    CompletableFuture<Receipt> logOutAsync(Function<Map<String, Boolean>, CompletableFuture<Receipt>> logout) {
        return verifiesFirstAsync.get()
                .thenCompose(first -> first ? accepted.get().thenCompose(logout) : repeatIfRefused(logout)).copy();
    }

    /** Reports whether a retry is futile: the application rejects each token that it has not had the node revoke. */
    CompletableFuture<Boolean> rejectsTheRest() {
        return accepted.get().thenApply(verified -> !rejected.isEmpty()
                && tokens.stream().allMatch(token -> rejected.contains(token) || TRUE.equals(verified.get(token))));
    }

    private CompletableFuture<Boolean> ask(Revokd revokd, boolean blocking) {
        if (keyless.get() || tokens.isEmpty()) {
            return CompletableFuture.completedFuture(keyless.get());
        }
        return Keyless.ask(revokd, tokens.get(0), blocking)
                .whenComplete((answer, none) -> keyless.set(TRUE.equals(answer)));
    }

    private CompletableFuture<Receipt> repeatIfRefused(
            Function<Map<String, Boolean>, CompletableFuture<Receipt>> logout) {
        CompletableFuture<Receipt> first = logout.apply(NONE);
        return first.exceptionallyCompose(failure -> {
            if (!(failure.getCause() instanceof RevokdException.Refused refusal) || !curable(refusal)) {
                return first;
            }
            return accepted.get().thenCompose(verified -> verified.isEmpty() ? first : logout.apply(verified)
                    .whenComplete((receipt, again) -> keyless.set(again == null && Keyless.caused(refusal))));
        });
    }

    private boolean curable(RevokdException.Refused refusal) {
        return Keyless.caused(refusal) || overrules
                && Stream.of("signature", "algorithm", "unknown_key", "unknown_issuer")
                        .anyMatch(kind -> kind.equals(refusal.kind()));
    }

    /** Finds the tokens that a verifier of the application accepts, or a decoder of the managers. */
    private CompletableFuture<Map<String, Boolean>> verify(
            Supplier<List<?>> findManagers, List<Predicate<String>> ofApplication) {
        if (tokens.isEmpty()) {
            return CompletableFuture.completedFuture(NONE);
        }
        Supplier<List<?>> managers = SingletonSupplier.of(findManagers);

        // After the timeout, the tokens so far count, and a task that has not begun is skipped.
        Map<String, Boolean> found = new ConcurrentHashMap<>();
        Runnable task = () -> tokens.stream().filter(token -> new Token(token).signed()).forEach(token -> {
            Opinion own = Opinion.first(ofApplication.stream().map(one -> Opinion.of(() -> one.test(token))));
            boolean stated = own == Opinion.ACCEPTS;
            Opinion all = stated || !Logins.JOSE ? own : own.or(Decoders.ask(managers.get(), token));
            if (all == Opinion.ACCEPTS) {
                found.put(token, stated);
            } else if (all == Opinion.REJECTS) {
                rejected.add(token);
            }
        });
        return CompletableFuture.runAsync(task, POOL).orTimeout(PATIENCE, TimeUnit.SECONDS).handle((done, failure) -> {
            if (failure != null) { // The node may have a key by now, so the next logout does not wait first.
                keyless.set(false);
            }
            return Map.copyOf(found);
        });
    }

    private static ThreadPoolExecutor pool() {
        var threads = new CustomizableThreadFactory("revokd-verify-");
        threads.setDaemon(true);
        var pool = new ThreadPoolExecutor(THREADS, THREADS, 10, TimeUnit.SECONDS, new LinkedBlockingQueue<>(), threads);
        pool.allowCoreThreadTimeOut(true);
        return pool;
    }
}
