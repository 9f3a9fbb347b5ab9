package io.github.revokd;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.SecureRandom;
import java.util.HexFormat;
import java.util.concurrent.ThreadLocalRandom;

/**
 * The promise of a node that no write returns before the follower has confirmed it, or the lease has run out. Its end
 * is in the {@link Memory} that it covers, where checks read it without a lock.
 */
final class Lease {
    private static final long RELEASE_WAIT = 500; // milliseconds
    private static final long DORMANT = 10_000; // milliseconds without a poll, after which an id is not used again
    private static final long MAX_HOLD = 1000; // milliseconds
    private static final long WITHHELD_HOLD = 250; // milliseconds for which a node holds a poll that gets no lease
    // Every write would wait out the lease of a process that its host freezes between requests.
    private static final boolean FROZEN = System.getenv("AWS_LAMBDA_FUNCTION_NAME") != null;

    final String name = name(host()); // It outlasts the ids, so that a node can keep a record of this process.

    private final State state;
    private final LeaseLog log = new LeaseLog(name);
    private String id; // null until the next poll
    private Nodes.Node granter; // or, before a grant, the node that was asked first
    private Memory covered; // null before a grant
    private Grant latest = Grant.NONE;
    private long hold = MAX_HOLD;
    private long asked;
    private boolean hadOne; // so that the next node does not take the process for new
    private boolean closed;

    /** What a node has answered to a poll. limit is empty unless the lease is short or withheld. */
    record Grant(Status.LeaseKind kind, String limit) {
        static final Grant NONE = new Grant(Status.LeaseKind.NONE, FROZEN ? "frozen" : "");
        static final Grant FULL = new Grant(Status.LeaseKind.FULL, "");

        static Grant of(Answer answer) {
            if (answer.lease() == 0) {
                return new Grant(Status.LeaseKind.NONE, answer.limit());
            }
            return answer.limit().isEmpty() ? FULL : new Grant(Status.LeaseKind.SHORT, answer.limit());
        }
    }

    Lease(State state) {
        this.state = state;
    }

    /** Returns the id for a poll, or null if the process wants no lease. */
    synchronized String ask(Nodes.Node node, long now) {
        if (now - asked > DORMANT) { // Processes that are restored from one snapshot must not confirm for each other.
            release();
        }
        asked = now;
        if (id == null && !closed && !FROZEN) {
            id = HexFormat.of().toHexDigits(new SecureRandom().nextLong());
            granter = node;
        }
        return id;
    }

    /** Returns the headers of a poll with this id. */
    synchronized String headers(String polled) {
        return "\r\nRevokd-Lease: " + polled + "\r\nRevokd-Name: " + name + (hadOne ? "\r\nRevokd-Had-Lease: 1" : "");
    }

    /** Takes the answer to a poll with this id. memory has its changes already, or is null if it is another run's. */
    synchronized void take(String polled, Nodes.Node node, Answer answer, Memory memory, long sent) {
        if (!polled.equals(id)) {
            if (answer.lease() > 0) { // The release has overtaken the poll.
                sendAside(polled, node);
            }
        } else if (answer.recall()) {
            release();
        } else if (memory != null && (answer.lease() > 0 || answer.withholdsLease())) {
            granter = node;
            if (answer.lease() > 0) {
                hadOne = true;
                covered = memory;
                memory.leasedUntil = Math.max(memory.leasedUntil, sent + answer.lease());
            }

            long now = state.settings.clock().now();
            latest = Grant.of(answer);
            hold = switch (latest.kind) {
                case FULL -> MAX_HOLD;
                case SHORT -> Math.min((sent + answer.lease() - now) / 3, MAX_HOLD);
                case NONE -> WITHHELD_HOLD;
            };
            log.note(latest, now);
        }
    }

    /** Returns for how long a node may hold the next poll, which should be overdue before a short lease ends. */
    synchronized long hold() {
        return hold;
    }

    /** Returns the latest grant, unless its lease has ended. */
    synchronized Grant current(long now) {
        return latest.kind == Status.LeaseKind.NONE || covered.isLeased(now) ? latest : Grant.NONE;
    }

    /** Returns the node that has granted or withheld the lease, or else null. */
    synchronized Nodes.Node granter() {
        return latest == Grant.NONE ? null : granter;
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

    static String name(String host) {
        String plain = host.replaceAll("[^A-Za-z0-9._-]", "_");
        return plain.substring(0, Math.min(plain.length(), 48)) + "-" + ProcessHandle.current().pid() + "-"
                + HexFormat.of().toHexDigits((short) ThreadLocalRandom.current().nextInt());
    }

    /** InetAddress would ask DNS, which can block for seconds. */
    private static String host() {
        try {
            return String.join("", Files.readAllLines(Path.of("/proc/sys/kernel/hostname")));
        } catch (IOException | SecurityException notLinux) {
            return System.getenv().getOrDefault("COMPUTERNAME", System.getenv().getOrDefault("HOSTNAME", "unknown"));
        }
    }

    private String retire() {
        latest = Grant.NONE;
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
