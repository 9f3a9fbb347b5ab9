package io.github.revokd;

import static java.util.concurrent.CompletableFuture.completedFuture;

import java.io.IOException;
import java.security.cert.CertificateException;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;

/** Lets calls wait while an outage is young, so that a restart of the only node fails none. Times are milliseconds. */
final class Outage {
    static final long YOUNG = 5000;
    static final int MAX_RETRIES = 3; // A call can fail although probes succeed, for example for lack of a quorum.

    private static final long POLL = 100;
    private static final long IDLE = 60_000; // without a failure, after which a node may have been back unnoticed
    private static final int MAX_WAITING = 1024;

    volatile boolean permanent;

    private final Clock clock;
    private final long window;
    private final Runnable probe;
    private final List<CompletableFuture<Boolean>> waiting = new ArrayList<>();
    private volatile long began = Clock.NEVER;
    private long latest;
    private boolean polling;
    private boolean closed;

    /** A failure that does not pass by itself, such as a wrong credential. */
    static final class Permanent extends IOException {
        private static final long serialVersionUID = 1;

        Permanent(String message) {
            super(message);
        }
    }

    /** The probe must lead to {@link #fail} or {@link #end}. */
    Outage(Settings settings, Runnable probe) {
        clock = settings.clock();
        window = Math.max(settings.timeout(), YOUNG);
        closed = settings.patience() == 0;
        this.probe = probe;
    }

    static boolean isPermanent(IOException error) {
        return error instanceof Permanent || error.getCause() instanceof CertificateException;
    }

    /** Notes that a call has failed at all addresses. */
    synchronized void fail(boolean forGood) {
        long now = clock.now();
        if (began == Clock.NEVER || now - latest > IDLE) {
            began = now;
        }
        latest = now;
        permanent = forGood;
    }

    void end() {
        if (began != Clock.NEVER) {
            synchronized (this) {
                began = Clock.NEVER;
                permanent = false;
            }
            wake();
        }
    }

    boolean lasts() {
        return began != Clock.NEVER;
    }

    synchronized boolean isOld() {
        long now = clock.now();
        return began != Clock.NEVER && !permanent && now - began >= window && now - latest <= IDLE;
    }

    /** Tells within this much real time whether a failed call should be made again. */
    synchronized CompletableFuture<Boolean> over(long millis) {
        if (millis <= 0 || !worthWaiting()) {
            return completedFuture(false);
        }
        if (began == Clock.NEVER || waiting.size() >= MAX_WAITING) {
            return completedFuture(began == Clock.NEVER);
        }
        if (!polling) {
            Threads.daemon(this::poll, "revokd-outage").start();
            polling = true;
        }
        CompletableFuture<Boolean> over = new CompletableFuture<>();
        waiting.add(over);
        return over.completeOnTimeout(false, millis, TimeUnit.MILLISECONDS);
    }

    void close() {
        synchronized (this) {
            closed = true;
        }
        wake();
    }

    private boolean worthWaiting() {
        return !closed && !permanent && (began == Clock.NEVER ? 0 : clock.now() - began) < window;
    }

    private void poll() {
        Thread prober = null; // A silent node must not delay the waiting calls.
        while (true) {
            Clock.sleep(POLL);
            wake();
            synchronized (this) {
                waiting.removeIf(CompletableFuture::isDone);
                polling = !waiting.isEmpty();
                if (!polling) {
                    return;
                }
            }
            if (prober == null || !prober.isAlive()) {
                prober = Threads.daemon(probe, "revokd-probe");
                prober.start();
            }
        }
    }

    /** Lets all waiting calls go, unless the outage lasts and is young. */
    private void wake() {
        List<CompletableFuture<Boolean>> woken;
        boolean again;
        synchronized (this) {
            again = worthWaiting();
            if (again && began != Clock.NEVER) {
                return;
            }
            woken = List.copyOf(waiting);
            waiting.clear();
        }
        woken.forEach(call -> call.complete(again));
    }
}
