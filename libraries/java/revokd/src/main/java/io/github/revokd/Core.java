package io.github.revokd;

import java.util.EnumMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Executor;
import java.util.concurrent.atomic.LongAdder;

/** The parts of a client, for the nodes or for one {@link StandIn}. */
final class Core {
    final Settings settings;
    final State state;
    final Executor checkPool;
    final Executor writePool; // Slow writes must not hold up checks,
    final Executor renewalPool; // nor renewals a logout.
    final Checks checks;
    final Writes writes;
    final Renewals renewals;
    final Follower follower;
    final Running running = new Running();
    // A check is counted in one of the two, because each count is a good part of the time of a cached one.
    final Map<Verdict.Kind, LongAdder> asked = new EnumMap<>(Verdict.Kind.class);
    final Map<Verdict.Kind, LongAdder> recalled = new EnumMap<>(Verdict.Kind.class);

    Core(Settings settings) {
        this.settings = settings;
        for (Verdict.Kind kind : Verdict.Kind.values()) {
            asked.put(kind, new LongAdder());
            recalled.put(kind, new LongAdder());
        }
        state = new State(settings, this::repeat);
        checkPool = pool("revokd-check");
        writePool = pool("revokd-write");
        renewalPool = pool("revokd-renewal");
        follower = new Follower(state);
        checks = new Checks(state, follower, checkPool);
        writes = new Writes(state);
        renewals = new Renewals(state, checks, writes);
        if (settings.standIn() != null) {
            settings.standIn().attach(follower);
        }
    }

    Verdict counted(Verdict verdict) {
        asked.get(verdict.kind()).increment();
        return verdict;
    }

    void close() {
        running.await();
        state.outage.close();
        follower.close();
        state.nodes.close();
        List.of(checkPool, writePool, renewalPool).forEach(Threads::retire);
    }

    private void repeat(Pending.Entry write) {
        running.callAsync(() -> {
            writes.repeat(write);
            return null;
        }, renewalPool); // Unblocks wait for repeats, and could fill the pool of writes.
    }

    private Executor pool(String name) {
        return settings.standIn() == null ? Threads.pool(name) : Runnable::run;
    }
}
