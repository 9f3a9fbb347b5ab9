package io.github.revokd;

import java.io.IOException;
import java.security.SecureRandom;
import java.util.HexFormat;

/**
 * The promise of a node that no write returns before the follower has confirmed it, or the lease has run out. Its end
 * is in the {@link Memory} that it covers, where checks read it without a lock.
 */
final class Lease {
    private static final long RELEASE_WAIT = 500; // milliseconds
    private static final long DORMANT = 10_000; // milliseconds without a poll, after which an id is not used again

    private final State state;
    private String id; // null until the next poll
    private Nodes.Node granter; // or, before a grant, the node that was asked first
    private Memory covered; // null before a grant
    private long asked;
    private boolean closed;

    Lease(State state) {
        this.state = state;
    }

    /** Returns the id for a poll, or null after {@link #close}. */
    synchronized String ask(Nodes.Node node, long now) {
        if (now - asked > DORMANT) { // Processes that are restored from one snapshot must not confirm for each other.
            release();
        }
        asked = now;
        if (id == null && !closed) {
            id = HexFormat.of().toHexDigits(new SecureRandom().nextLong());
            granter = node;
        }
        return id;
    }

    /** Takes the answer to a poll with this id. memory has its changes already, or is null if it is another run's. */
    synchronized void take(String polled, Nodes.Node node, Answer answer, Memory memory, long sent) {
        if (!polled.equals(id)) {
            if (answer.lease() > 0) { // The release has overtaken the poll.
                sendAside(polled, node);
            }
        } else if (answer.recall()) {
            release();
        } else if (answer.lease() > 0 && memory != null) {
            granter = node;
            covered = memory;
            memory.leasedUntil = Math.max(memory.leasedUntil, sent + answer.lease());
        }
    }

    /** Returns the node that has granted the lease, or null without one. */
    synchronized Nodes.Node granter() {
        return covered == null ? null : granter;
    }

    /** Stops using the lease, and tells its granter in the background. */
    synchronized void release() {
        String released = retire();
        if (released != null) {
            sendAside(released, granter);
        }
    }

    /** Is release for good, and waits for the answer, because the process may end next. */
    void close() {
        String released;
        Nodes.Node node;
        synchronized (this) {
            closed = true;
            released = retire();
            node = granter;
        }
        if (released != null) {
            send(released, node);
        }
    }

    private String retire() {
        if (covered != null) {
            covered.leasedUntil = Clock.NEVER;
            covered = null;
        }
        String retired = id;
        id = null;
        return retired;
    }

    private void sendAside(String released, Nodes.Node node) {
        Threads.daemon(() -> send(released, node), "revokd-release").start();
    }

    /** Any node passes a release on, so the one in use gets it if the granter does not answer. */
    private void send(String released, Nodes.Node node) {
        Deadline deadline = Deadline.in(RELEASE_WAIT);
        Nodes.Node current = state.nodes.current();
        if (!delivers(released, node, node == current ? deadline : deadline.share(0.5)) && node != current) {
            delivers(released, current, deadline);
        }
    }

    private boolean delivers(String released, Nodes.Node node, Deadline deadline) {
        try {
            state.probe(node, "\r\nRevokd-Release: " + released, deadline);
            return true;
        } catch (IOException unanswered) { // The lease runs out by itself.
            return false;
        }
    }
}
