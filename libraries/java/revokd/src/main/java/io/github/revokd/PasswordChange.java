package io.github.revokd;

import java.util.Objects;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionStage;
import java.util.function.Supplier;

/**
 * The logouts around the saving of a password. The first shows that a node takes them, and the second ends the logins
 * that the old password has made meanwhile. Only the second waits until a new login works.
 */
final class PasswordChange {
    /** Milliseconds from the end of save to the second logout, in which a login with the old password may sign. */
    private static final long MARGIN = 1000;
    /** Milliseconds that close and the JVM's exit wait for save, which may hang, or be their caller. */
    private static final long PATIENCE = 10_000;

    private final CompletableFuture<Void> saveEnded = new CompletableFuture<>();
    private final CompletableFuture<Void> ended = new CompletableFuture<>();
    private final Revokd revokd;
    private final Write first;
    private final Write second;

    PasswordChange(Revokd revokd, Write logout) {
        Object scope = logout.bodies.get(0).get("scope");
        Settings.require("LOGOUT_SCOPE_OTHER_DEVICES".equals(scope) || "LOGOUT_SCOPE_EVERYWHERE".equals(scope),
                "logout: want Write.logoutOtherDevices, Write.logoutEverywhere or Write.logoutUser");
        this.revokd = revokd;
        second = logout.bodies.get(0).containsKey("reason") ? logout : logout.reason(Reason.PASSWORD_CHANGED);
        first = second.withoutWait();
    }

    <E extends Exception> Receipt run(Save<E> save) throws E {
        begin(save);
        try {
            revokd.write(first);
            try {
                save.run();
            } catch (Throwable failure) { // The password may be stored all the same.
                try {
                    logOutAgain();
                } catch (RevokdException unconfirmed) {
                    // The write has logged it, and the caller needs the exception of save.
                }
                throw failure;
            }
            return logOutAgain();
        } finally {
            ended.complete(null);
        }
    }

    /** The caller gets a copy, so that to cancel it skips no step. */
    CompletableFuture<Receipt> runAsync(Supplier<? extends CompletionStage<?>> save) {
        begin(save);
        return CompletableFuture.completedFuture(first).thenCompose(revokd::writeAsync).thenCompose(stored -> {
            CompletableFuture<Receipt> saved =
                    CompletableFuture.completedFuture(stored).thenCompose(any -> save.get().thenApply(done -> stored));
            CompletableFuture<Receipt> last = saved.exceptionally(failure -> null).thenCompose(any -> margin())
                    .thenCompose(any -> revokd.writeAsync(second));
            // If both have failed, the error of save counts.
            return last.exceptionally(failure -> null).thenCompose(any -> saved).thenCompose(any -> last);
        }).whenComplete((receipt, failure) -> ended.complete(null)).copy();
    }

    private Receipt logOutAgain() {
        margin().join();
        return revokd.write(second);
    }

    private CompletableFuture<Void> margin() {
        saveEnded.complete(null);
        return revokd.clock().after(MARGIN);
    }

    /** Makes close and the JVM's exit wait for this change, because no write is running between its logouts. */
    private void begin(Object save) {
        Objects.requireNonNull(save, "save");
        revokd.core().running.add(ended, this::awaited);
        Thread hook = Threads.daemon(() -> awaited().join(), "revokd-exit");
        try {
            Runtime.getRuntime().addShutdownHook(hook);
            ended.thenRun(() -> Runtime.getRuntime().removeShutdownHook(hook)); // It fails harmlessly during the exit.
        } catch (IllegalStateException exiting) {
            // Only close can wait now.
        }
    }

    private CompletableFuture<?> awaited() {
        return CompletableFuture.anyOf(saveEnded, ended, revokd.clock().after(PATIENCE)).thenCompose(any -> {
            if (saveEnded.isDone() || ended.isDone()) {
                return ended;
            }
            revokd.core().state.log.error("a password is still being saved as the client ends. If the JVM exits"
                    + " first, a login with the old password may stay valid", null);
            return CompletableFuture.completedFuture(null);
        });
    }
}
