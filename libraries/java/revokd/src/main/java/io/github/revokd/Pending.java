package io.github.revokd;

import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Deque;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.CompletableFuture;
import java.util.function.Consumer;

/** The writes of this process that no call has shown its node to hold. While there is one, every check asks. */
final class Pending {
    private static final long AFTER_LIFE = 3_600_000; // milliseconds for which nodes heed a text of Revokd-After
    private static final long LOST_AFTER = 5000; // The view of a node that does not lag is younger than this.

    volatile int count;

    private final Clock clock;
    private final Consumer<Entry> onLost;
    private final Deque<Entry> entries = new ArrayDeque<>();
    private String latest = ""; // a text of Revokd-After
    private long latestTime;

    /** A write. Its body holds tokens and ids, so it is never logged. */
    static final class Entry {
        final String after;
        final String method;
        final long time;
        final Map<String, ?> body; // null if no request can repeat the write
        volatile boolean lifted; // It is a block, and an unblock has followed.
        private CompletableFuture<Void> dropped; // null until it is lost

        private Entry(String after, String method, Map<String, ?> body, long time) {
            this.after = after;
            this.method = method;
            this.body = body;
            this.time = time;
        }
    }

    /** onLost is called once for a lost write. It must not block, and must see to {@link #drop}. */
    Pending(Clock clock, Consumer<Entry> onLost) {
        this.clock = clock;
        this.onLost = onLost;
    }

    synchronized void add(String after, String method, Map<String, ?> body) {
        long now = clock.now();
        while (!entries.isEmpty() && now - entries.peek().time > AFTER_LIFE) {
            entries.poll();
        }
        entries.add(new Entry(after, method, body, now));
        count = entries.size();
        if (!after.isEmpty()) {
            latest = after;
            latestTime = now;
        }
    }

    /** Returns the text of the latest write while a node that seems healthy may still lack it. */
    synchronized String recent() {
        return clock.now() - latestTime < LOST_AFTER ? latest : "";
    }

    synchronized List<Entry> all() {
        return List.copyOf(entries);
    }

    synchronized void held(List<Entry> writes) {
        entries.removeAll(new HashSet<>(writes));
        count = entries.size();
    }

    /** Notes that a healthy node lacks a write, by the answer to a call that was sent at this time. */
    void missed(long sent) {
        List<Entry> lost = new ArrayList<>();
        synchronized (this) {
            for (Entry entry : entries) {
                if (entry.dropped == null && sent - entry.time >= LOST_AFTER) {
                    entry.dropped = new CompletableFuture<>();
                    lost.add(entry);
                }
            }
        }
        lost.forEach(onLost);
    }

    /** Ends a lost write. */
    void drop(Entry entry) {
        held(List.of(entry));
        entry.dropped.complete(null);
    }

    /** Prepares an unblock. When this returns, no earlier block of the same target is or will be repeated. */
    void lift(Map<String, ?> unblock) {
        // A repeat that is under way would overtake the unblock, and it leaves a pending block of its own.
        for (var repeats = markLifted(unblock); !repeats.isEmpty(); repeats = markLifted(unblock)) {
            repeats.forEach(CompletableFuture::join);
        }
    }

    private synchronized List<CompletableFuture<Void>> markLifted(Map<String, ?> unblock) {
        List<CompletableFuture<Void>> repeats = new ArrayList<>();
        for (Entry entry : entries) {
            if (entry.method.equals("Block") && Objects.equals(entry.body.get("who"), unblock.get("who"))
                    && Objects.equals(entry.body.get("match"), unblock.get("match"))) {
                entry.lifted = true;
                if (entry.dropped != null) {
                    repeats.add(entry.dropped);
                }
            }
        }
        return repeats;
    }
}
