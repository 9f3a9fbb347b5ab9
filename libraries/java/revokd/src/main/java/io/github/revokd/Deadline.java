package io.github.revokd;

import java.io.IOException;
import java.net.SocketTimeoutException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.function.BooleanSupplier;

/**
 * A timeout that counts only the time in which its thread really waits. A pause of the garbage collector, SIGSTOP or a
 * busy carrier thread says nothing about a node. So it waits in slices, and a slice counts with at most its nominal
 * length. One thread at a time uses a deadline and those derived from it. Times are in milliseconds.
 */
final class Deadline {
    private static final long SLICE = 100;

    private final Account account;
    private final long end;
    private final long heldUntil; // how long a node may hold a long poll, or 0 for any other call
    private final BooleanSupplier abandoned;
    private final Runnable afterSlice;

    /** What a deadline shares with those derived from it. */
    private static final class Account {
        final long began = Clock.steady();
        long waitedNanos;
    }

    /** Waits for something. It looks for the result before it gives up. */
    interface Wait {
        int atMost(int millis) throws IOException;
    }

    private Deadline(Account account, long end) {
        this(account, end, 0, () -> false, () -> { });
    }

    private Deadline(Account account, long end, long heldUntil, BooleanSupplier abandoned, Runnable afterSlice) {
        this.account = account;
        this.end = end;
        this.heldUntil = heldUntil;
        this.abandoned = abandoned;
        this.afterSlice = afterSlice;
    }

    static Deadline in(long millis) {
        return new Deadline(new Account(), millis);
    }

    /** Returns a deadline that is so far from now. Waits for either count for both. */
    Deadline within(long millis) {
        return new Deadline(account, waited() + millis);
    }

    /** Returns a deadline with this part of the time that is left. */
    Deadline share(double part) {
        return within((long) Math.ceil(left() * part));
    }

    Deadline plus(long millis) {
        return new Deadline(account, end + millis);
    }

    /** Returns a deadline that has also passed while a condition holds. A wait asks that before each slice. */
    Deadline orWhen(BooleanSupplier condition) {
        return new Deadline(account, end, heldUntil, condition, afterSlice);
    }

    /** Returns a deadline whose waits also run this after each slice. */
    Deadline afterEachSlice(Runnable action) {
        return new Deadline(account, end, heldUntil, abandoned, () -> {
            afterSlice.run();
            action.run();
        });
    }

    /**
     * Returns the deadline of a poll that a node may hold for so long. That time is no part of the timeout, so it needs
     * no slices, each of which would wake an idle process.
     */
    Deadline heldFor(long millis) {
        return new Deadline(account, end, millis == 0 ? 0 : waited() + millis, abandoned, afterSlice);
    }

    boolean isHeld() {
        return heldUntil > 0;
    }

    long left() {
        return Math.max(end - waited(), 0);
    }

    boolean passed() {
        return left() == 0 || abandoned.getAsBoolean();
    }

    long waited() {
        return TimeUnit.NANOSECONDS.toMillis(account.waitedNanos);
    }

    /** Returns the elapsed time that has not counted. */
    long stalled() {
        return Clock.steady() - account.began - waited();
    }

    /** Repeats a wait while it throws SocketTimeoutException, and throws that itself when the time is up. */
    int await(Wait wait) throws IOException {
        while (!passed()) {
            long held = Math.max(heldUntil - waited(), 0);
            // One stall must not use up a short timeout.
            int slice = (int) Math.min(held + SLICE, (held + left() + 1) / 2);
            long began = System.nanoTime();
            try {
                return wait.atMost(slice);
            } catch (SocketTimeoutException notYet) {
                // The next slice follows.
            } finally {
                count(began, slice);
                afterSlice.run();
            }
        }
        throw new SocketTimeoutException("timed out");
    }

    /** Pauses between two attempts. An interrupt ends the pause, and stays set. */
    void sleep(long millis) {
        long began = System.nanoTime();
        long nominal = Math.min(millis, left());
        Clock.sleep(nominal);
        count(began, nominal);
    }

    /** Waits for a future that completes by this deadline. */
    <T> T join(CompletableFuture<T> future) {
        long began = System.nanoTime();
        T result = future.join();
        count(began, left());
        return result;
    }

    private void count(long began, long nominal) {
        account.waitedNanos += Math.min(System.nanoTime() - began, TimeUnit.MILLISECONDS.toNanos(nominal));
    }
}
