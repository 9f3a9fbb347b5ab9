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
        Objects.requireNonNull(save, "save");
        revokd.write(first);
        try {
            save.run();
        } catch (Throwable failure) { // The password may be stored all the same.
            try {
                revokd.write(second);
            } catch (RevokdException unconfirmed) {
                // The write has logged it, and the caller needs the exception of save.
            }
            throw failure;
        }
        return revokd.write(second);
    }

    /** The caller gets a copy, so that to cancel it skips no step. */
    CompletableFuture<Receipt> runAsync(Supplier<? extends CompletionStage<?>> save) {
        Objects.requireNonNull(save, "save");
        return revokd.writeAsync(first).thenCompose(stored -> {
            CompletableFuture<Receipt> saved =
                    CompletableFuture.completedFuture(stored).thenCompose(any -> save.get().thenApply(done -> stored));
            CompletableFuture<Receipt> ended =
                    saved.handle((result, failure) -> second).thenCompose(revokd::writeAsync);
            // If both have failed, the error of save counts.
            return ended.exceptionally(failure -> null).thenCompose(any -> saved).thenCompose(any -> ended);
        }).copy();
    }
}
