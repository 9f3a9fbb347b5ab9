package io.github.revokd;

import java.io.IOException;
import java.util.ArrayList;
import java.util.Collections;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ThreadLocalRandom;

/** Spreads the processes of an application over the nodes that are near. They all start at the first address. */
final class Survey {
    private static final long FIRST = 10_000; // milliseconds until the first survey, and up to as many again
    private static final long MAX_INTERVAL = 600_000;
    private static final long MARGIN = 5_000_000; // nanoseconds; shorter differences are noise

    private final State state;
    private final List<Nodes.Node> order;
    private Nodes.Node node; // the one in use when the intervals began
    private long interval;
    private long due;
    private Thread thread;

    Survey(State state) {
        this.state = state;
        order = new ArrayList<>(state.nodes.distinct());
        Collections.shuffle(order);
    }

    /** Starts a survey if one is due. It has a thread of its own, so that a silent node holds up nothing else. */
    synchronized void tick(long now) {
        if (node != state.nodes.current()) {
            node = state.nodes.current();
            interval = ThreadLocalRandom.current().nextLong(FIRST, 2 * FIRST);
            due = now + interval;
        } else if (now >= due && order.size() > 1 && (thread == null || !thread.isAlive())) {
            interval = Math.min(2 * interval, MAX_INTERVAL);
            due = now + interval;
            thread = Threads.daemon(this::run, "revokd-survey");
            thread.start();
        }
    }

    /** Moves to the first near node in the order of this process. */
    void run() {
        Nodes.Node from = state.nodes.current();
        Map<Nodes.Node, Long> trips = new LinkedHashMap<>();
        for (Nodes.Node candidate : order) {
            try {
                if (!state.nodes.closed && probe(candidate)) { // The first call pays for the connection.
                    long began = System.nanoTime();
                    if (probe(candidate)) {
                        trips.put(candidate, System.nanoTime() - began);
                    }
                }
            } catch (IOException error) {
                // A node that does not answer is not near. The checks report it if they need it.
            }
        }
        if (!trips.isEmpty() && from == state.nodes.current()) { // A move made meanwhile had a better reason.
            state.moveTo(nearest(trips));
        }
    }

    /** Returns the first key whose round trip in nanoseconds is about as short as the shortest. */
    static <T> T nearest(Map<T, Long> trips) {
        long near = 2 * Collections.min(trips.values()) + MARGIN;
        return trips.keySet().stream().filter(key -> trips.get(key) <= near).findFirst().orElseThrow();
    }

    private boolean probe(Nodes.Node candidate) throws IOException {
        return state.probe(candidate, "", Deadline.in(state.settings.timeout())).healthy();
    }
}
