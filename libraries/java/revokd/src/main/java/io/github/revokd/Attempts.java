package io.github.revokd;

/** The attempts of a write or a renewal. In an old outage, and on an event loop, it gets one short attempt. */
final class Attempts {
    static final long SILENT = 3500; // milliseconds. A write can wait 2.6 s for the lease of a dead process.

    final boolean old;
    final boolean brief;
    final Deadline end;

    private final Outage outage;
    private final long millis;
    private int retries = Outage.MAX_RETRIES;

    Attempts(State state, Deadline deadline) {
        outage = state.outage;
        old = outage.isOld();
        brief = old || Threads.onEventLoop();
        millis = brief ? state.settings.timeout() + Writes.LOGOUT_WAIT : Integer.MAX_VALUE;
        end = deadline.within(millis);
    }

    /** Returns a node's share of a write's time, but so much that a wait for a lease does not look like silence. */
    static Deadline outlastLease(Deadline share, Deadline whole) {
        return share.left() < SILENT && whole.left() >= SILENT ? whole.within(SILENT) : share;
    }

    /** Returns the deadline for a node's first answer. After that, a slow node keeps its time on an event loop. */
    Deadline first(Deadline usual, boolean last) {
        return usual.within(Math.min(Math.min(usual.left(), end.left()), last ? millis : millis / 2));
    }

    /** A short attempt does not prolong an outage, or a slow cluster would never get a longer one. */
    void fail(boolean permanent) {
        if (!old) {
            outage.fail(permanent);
        }
    }

    /** Waits for the end of a young outage, which counts against the deadline. Reports whether to try again. */
    boolean await(Deadline deadline) {
        retries--;
        return !brief && retries >= 0 && deadline.join(outage.over(deadline.left())) && !deadline.passed();
    }
}
