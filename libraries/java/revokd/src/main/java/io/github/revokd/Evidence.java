package io.github.revokd;

import java.io.IOException;
import java.io.InterruptedIOException;
import java.nio.channels.SocketChannel;
import java.util.HashMap;
import java.util.Map;

/**
 * What the process knows of an outage. Without a lease, neither the memory nor an answer without a quorum lets a token
 * pass unless this {@link #holds}. A short timeout, a stall and a node that is behind prove nothing. Times are in
 * milliseconds.
 */
final class Evidence {
    static final long SILENCE = 1000; // for which one attempt must have waited, beyond the time for which it is held
    static final long IN_VAIN = 2000; // and all attempts together, because a far node needs handshakes
    static final long GAP = 1000; // without asking, after which the nodes may be back
    private static final long WANING = 400; // by which a lease must have become shorter. A node renews its own in 250.
    private static final long TIMELY = 1300; // A longer poll says more about this process than about the lease.

    private final Nodes nodes;
    private final Clock clock;
    private final Map<Nodes.Node, Fault> faults = new HashMap<>();
    private long inVain;
    private long asked = Clock.NEVER;
    private long awake; // since when the process has asked without a gap
    private long refutations;
    private long refuted = Clock.NEVER; // by the monotonic clock, as deadlines count
    private long usual; // the most that a lease had left when it arrived, since one last waned
    private long wanesUntil = Clock.NEVER; // Until then, a quorum may be only the rest of a lease that is not renewed.
    private long countsFrom = Clock.NEVER; // when a limited lease would have ended without its limit
    private String limitedBy = ""; // the run that has said so

    private enum Fault { FAILED, NO_QUORUM, SILENT }

    Evidence(Nodes nodes, Clock clock) {
        this.nodes = nodes;
        this.clock = clock;
    }

    /** Reports whether every address has failed by itself, has no quorum, or is silent. */
    synchronized boolean holds() {
        return untilItCounts() == 0 && !hasLapsed() && nodes.tour().stream().allMatch(this::isOut);
    }

    /** Returns for how long no evidence holds yet, whatever the addresses do. */
    synchronized long untilItCounts() {
        return Math.max(countsFrom - clock.now(), 0);
    }

    /**
     * Takes the answer to a poll. With a short lease or none, writes return sooner. A fault that a full lease would
     * have outlasted must not let them be missed.
     */
    synchronized void noteLimit(Answer answer, long sent) {
        // A node that stops has no withheld lease to recall, and only drops the limit. Another run knows of none.
        if (answer.recall() || answer.limit().isEmpty() && (answer.lease() > 0 || answer.run().equals(limitedBy))) {
            countsFrom = Clock.NEVER;
        } else if (answer.unlimitedLease() > 0) {
            countsFrom = Math.max(countsFrom, sent + answer.unlimitedLease());
            limitedBy = answer.run();
        }
    }

    /** Reports whether the evidence holds, and a call would wait for its whole timeout without any answer. */
    synchronized boolean isSilence() {
        return faults.containsValue(Fault.SILENT) && !faults.containsValue(Fault.NO_QUORUM) && holds();
    }

    /** Reports whether there is nothing that a pause could let lapse. */
    synchronized boolean isEmpty() {
        return faults.isEmpty();
    }

    /** Notes that a node has a quorum or is catching up, so that there is no outage. */
    synchronized void refute() {
        clear();
        wanesUntil = Clock.NEVER;
        refutations++;
        refuted = clock.least();
    }

    /** Takes the lease in the answer to a poll. Reports whether it begins to wane, so that the others must be asked. */
    synchronized boolean beginsToWane(Answer answer, long sent) {
        long now = clock.now();
        long end = sent + answer.unlimitedLease();
        if (!answer.cluster() || end == sent || now - sent > TIMELY) { // A sidecar's leases vary too much.
            return false;
        }
        if (now < wanesUntil) {
            boolean renewed = end > wanesUntil;
            if (!renewed) {
                return false;
            }
            refute();
        }
        if (end - now >= usual - WANING) {
            usual = Math.max(usual, end - now);
            return false;
        }
        noteAsking();
        long lost = usual - (end - now); // That time was spent in vain, as far as the process ran.
        inVain = Math.min(Math.min(lost, now - awake), IN_VAIN - SILENCE);
        usual = end - now;
        wanesUntil = end + WANING;
        return true;
    }

    synchronized long refutations() {
        return refutations;
    }

    /** Notes that a call of /v1/sync begins. The node may hold it for so long. */
    synchronized Attempt begin(Nodes.Node node, long held) {
        noteAsking();
        return new Attempt(node, held);
    }

    /** Reports whether the process has stood still during an attempt. The clock includes a machine's sleep. */
    static boolean stoodStill(long elapsed, long waited) {
        return elapsed - waited > GAP;
    }

    private boolean isOut(Nodes.Node node) {
        Fault fault = faults.get(node);
        return fault == Fault.SILENT ? inVain >= IN_VAIN : fault != null;
    }

    private boolean hasLapsed() {
        return clock.now() - asked > GAP;
    }

    private void noteAsking() {
        if (hasLapsed()) {
            clear();
            awake = clock.now();
        }
        asked = clock.now();
    }

    private void clear() {
        faults.clear();
        inVain = 0;
    }

    /** One call to one address. Attempts may overlap, and their times then count once. */
    final class Attempt {
        private final Nodes.Node node;
        private final long held;
        private final long began = clock.now();
        private final long inVainBefore = inVain;
        private final long refutationsBefore = refutations;
        private long waited;

        private Attempt(Nodes.Node node, long held) {
            this.node = node;
            this.held = held;
        }

        /** Notes for how long the process has run and waited, in all. */
        void waited(long millis) {
            synchronized (Evidence.this) {
                waited = millis;
                noteAsking();
                if (isStalled()) {
                    return;
                }
                long unrefuted = isOvertaken() ? Math.min(waited, clock.least() - refuted) : waited;
                inVain = Math.max(inVain, isOvertaken() ? unrefuted : inVainBefore + waited);
                if (Math.min(waited - held, unrefuted) >= SILENCE) {
                    faults.put(node, Fault.SILENT);
                }
            }
        }

        void answered(Answer answer) {
            if (answer.showsOutage()) {
                note(Fault.NO_QUORUM);
            } else if (answer.behind() || isQuorumNews()) {
                refute();
            }
        }

        void failed(IOException error) {
            boolean givenUp = error instanceof InterruptedIOException || Thread.currentThread().isInterrupted();
            if (!givenUp && canOpenSocket()) {
                note(Fault.FAILED);
            }
        }

        /** A failure says nothing about a node if the process is out of descriptors, which no error shows. */
        private boolean canOpenSocket() {
            try {
                SocketChannel.open().close();
                return true;
            } catch (IOException starved) {
                return false;
            }
        }

        private void note(Fault fault) {
            synchronized (Evidence.this) {
                noteAsking();
                if (!isStalled() && !isOvertaken()) {
                    faults.put(node, fault);
                }
            }
        }

        private boolean isQuorumNews() {
            synchronized (Evidence.this) {
                return clock.now() >= wanesUntil || faults.containsKey(node);
            }
        }

        private boolean isStalled() {
            return stoodStill(clock.now() - began, waited);
        }

        private boolean isOvertaken() {
            return refutations != refutationsBefore;
        }
    }
}
