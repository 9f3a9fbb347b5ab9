package io.github.revokd;

import java.io.IOException;
import java.util.List;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;

/**
 * Asks all addresses at once in the background, and gives each the time that {@link Evidence} needs, whatever the
 * timeout is. So it finds a healthy node, or shows that there is none.
 */
final class Search {
    private static final long INTERVAL = 500; // the least milliseconds from one probe of an address to the next

    private final State state;
    private final Clock clock;
    private final Set<Nodes.Node> probed = ConcurrentHashMap.newKeySet();
    private volatile Nodes.Node leaving; // null while the node in use serves

    Search(State state) {
        this.state = state;
        clock = state.settings.clock();
    }

    /** Probes each address that is not being probed. The process moves to the first healthy one. */
    void start() {
        List<Nodes.Node> tour = state.nodes.tour();
        leaving = tour.get(0);
        // An outage must not multiply the connections to a balancer.
        boolean sparing = state.nodes.mayBeBalanced() && state.evidence.holds();
        tour.stream().limit(sparing ? 2 : tour.size()).forEach(this::probe);
    }

    void probe(Nodes.Node node) {
        if (!state.nodes.closed && probed.add(node)) {
            Threads.daemon(() -> run(node), "revokd-search").start();
        }
    }

    /** Notes that a call has got an answer with a quorum, so that no probe moves the process. */
    void end() {
        leaving = null;
    }

    private void run(Nodes.Node node) {
        long began = Clock.steady();
        try {
            if (isHealthy(node)) {
                moveTo(node);
            }
            Clock.sleep(began + INTERVAL - Clock.steady());
        } finally {
            probed.remove(node);
        }
    }

    private synchronized void moveTo(Nodes.Node node) {
        Nodes.Node current = state.nodes.current();
        if (leaving == current && node != current) {
            state.moveTo(node);
            state.recovered();
        }
    }

    private boolean isHealthy(Nodes.Node node) {
        if (node != state.nodes.current()) {
            node.redial();
        }
        long began = clock.now();
        Deadline time = Deadline.in(Evidence.IN_VAIN);
        try { // After a stall the probe proves nothing, and makes way for a new one.
            return state.probe(node, "", time.orWhen(() -> Evidence.stoodStill(clock.now() - began, time.waited())))
                    .healthy();
        } catch (IOException unanswered) { // The checks report it if they need that node.
            return false;
        }
    }
}
