package io.github.revokd;

import static java.util.concurrent.TimeUnit.MILLISECONDS;

import java.util.concurrent.CompletableFuture;
import java.util.function.LongFunction;
import java.util.function.LongSupplier;

/** Elapsed time that counts a sleeping machine, and survives a wall clock that is put back. */
final class Clock {
    /** A time so long ago that everything since has ended. Differences with it do not overflow. */
    static final long NEVER = Long.MIN_VALUE / 4;

    private static final long STEP = 50; // Clocks that differ by more have jumped. Windows has steps of 16 ms.

    private final LongSupplier monotonic;
    private final LongSupplier wall;
    private final LongFunction<CompletableFuture<Void>> timer;
    private volatile Offsets offsets;

    private record Offsets(long monotonic, long wall) { }

    Clock() {
        this(Clock::steady, System::currentTimeMillis);
    }

    Clock(LongSupplier monotonic, LongSupplier wall) {
        this(monotonic, wall, millis -> new CompletableFuture<Void>().completeOnTimeout(null, millis, MILLISECONDS));
    }

    Clock(LongSupplier monotonic, LongSupplier wall, LongFunction<CompletableFuture<Void>> timer) {
        this.monotonic = monotonic;
        this.wall = wall;
        this.timer = timer;
        offsets = new Offsets(-monotonic.getAsLong(), -wall.getAsLong());
    }

    /** Returns monotonic milliseconds, which no test replaces. */
    static long steady() {
        return System.nanoTime() / 1_000_000;
    }

    /** Sleeps. An interrupt ends the sleep, and stays set. */
    static void sleep(long millis) {
        try {
            Thread.sleep(Math.max(millis, 0));
        } catch (InterruptedException interrupted) {
            Thread.currentThread().interrupt();
        }
    }

    /** Completes after so many monotonic milliseconds. Unlike sleep, no interrupt ends its join. */
    CompletableFuture<Void> after(long millis) {
        return timer.apply(millis);
    }

    /** Returns the milliseconds of the monotonic clock alone, which never runs ahead. */
    long least() {
        return monotonic.getAsLong();
    }

    /** Returns Unix milliseconds. */
    long wall() {
        return wall.getAsLong();
    }

    /** Returns milliseconds since some moment. They advance by the larger of what the two clocks say. */
    long now() {
        Offsets known = offsets;
        long bySteady = monotonic.getAsLong() + known.monotonic;
        long byWall = wall.getAsLong() + known.wall;
        return Math.abs(byWall - bySteady) < STEP ? Math.max(bySteady, byWall) : align();
    }

    private synchronized long align() {
        while (true) {
            long before = monotonic.getAsLong();
            long byWall = wall.getAsLong();
            long bySteady = monotonic.getAsLong();
            if (bySteady - before < STEP / 10) { // Otherwise a pause of this thread would look like a jump.
                long elapsed = Math.max(bySteady + offsets.monotonic, byWall + offsets.wall);
                offsets = new Offsets(elapsed - bySteady, elapsed - byWall);
                return elapsed;
            }
        }
    }
}
