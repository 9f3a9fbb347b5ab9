package io.github.revokd;

import java.io.IOException;
import java.util.List;
import java.util.concurrent.atomic.AtomicLong;

/** Looks for a healthy node in the background, while the one in use has no quorum or is overdue. */
final class Search {
    private static final long PAUSE = 500; // milliseconds between two searches

    private final State state;
    private final Clock clock;
    private final AtomicLong quorums = new AtomicLong();
    private volatile long failedAt = Clock.NEVER;
    private volatile boolean wanted;
    private Thread thread;

    Search(State state) {
        this.state = state;
        clock = state.settings.clock();
    }

    /** Reports whether the other addresses have just had no quorum, so that a check need not wait for them. */
    boolean inVain() {
        return clock.now() - failedAt < Settings.DEFAULT_LAG;
    }

    /** Notes that no address has answered with a quorum. */
    void fail() {
        failedAt = clock.now();
    }

    /** Notes that a node has answered with a quorum. */
    void end() {
        wanted = false;
        failedAt = Clock.NEVER;
        quorums.incrementAndGet();
    }

    /** Returns how many answers have had a quorum. */
    long quorums() {
        return quorums.get();
    }

    /** Starts a search, unless one runs or has just failed. */
    synchronized void start() {
        List<Nodes.Node> tour = state.nodes.tour();
        if (tour.size() > 1 && clock.now() - failedAt >= PAUSE && (thread == null || !thread.isAlive())) {
            // An outage must not multiply the connections to a balancer.
            List<Nodes.Node> others = tour.subList(1, state.nodes.mayBeBalanced() && inVain() ? 2 : tour.size());
            wanted = true;
            thread = Threads.daemon(() -> run(tour.get(0), others), "revokd-search");
            thread.start();
        }
    }

    private void run(Nodes.Node from, List<Nodes.Node> others) {
        Deadline deadline = Deadline.in(state.settings.timeout());
        for (Nodes.Node node : others) {
            boolean found = isHealthy(node, Tour.share(deadline, node, others));
            if (!wanted || from != state.nodes.current()) {
                return;
            }
            if (found) {
                state.moveTo(node);
                state.recovered();
                end();
                return;
            }
        }
        fail();
    }

    private boolean isHealthy(Nodes.Node node, Deadline deadline) {
        node.redial();
        try {
            return state.probe(node, "", deadline).healthy();
        } catch (IOException unanswered) { // The checks report it if they need that node.
            return false;
        }
    }
}
