package io.github.revokd;

import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicLongArray;

/**
 * What the process knows from one run of a node. Readers take no lock. So a writer, which holds that of {@link State},
 * stores slots before times, and a reader loads times first.
 */
final class Memory {
    static final int MAX_KEY = 8 << 10;

    volatile String run;
    volatile long position;
    volatile long heard = Clock.NEVER; // when the latest answered call was sent
    volatile long heardFresh = Clock.NEVER; // the same for an answer that was fresh
    volatile long size;
    // Either lets a healthy answer of another run replace this memory at once. The lock of State guards them.
    boolean doubted; // The latest answer of this run lagged, or lacked a write of this process.
    boolean left; // The client has moved to another node on purpose.

    private final long limit;
    private final Map<Key, Link> entries = new ConcurrentHashMap<>();
    private final Link ring = new Link(null, null, 0); // The oldest entry follows it, and the newest is before it.
    private final AtomicLongArray changed = new AtomicLongArray(Answer.SLOTS);
    private volatile long fresh = Clock.NEVER;

    record Entry(Verdict verdict, long position, long end, int[] slots) { }

    /** An entry in the order of age. Only writers use the neighbours. */
    private static final class Link {
        final Key key;
        final Entry entry;
        final long size;
        Link older = this;
        Link newer = this;

        Link(Key key, Entry entry, long size) {
            this.key = key;
            this.entry = entry;
            this.size = size;
        }
    }

    Memory(long limit, String run) {
        this.limit = limit;
        this.run = run;
    }

    /** Returns the remembered verdict if it counts, and otherwise null. */
    Verdict recall(Key key, long now, long maxLag, long grace) {
        long lag = now - heard;
        long freshUntil = fresh;
        Link link = entries.get(key);
        if (link == null) {
            return null;
        }
        Entry entry = link.entry;
        long time = entry.verdict == Verdict.ACTIVE ? now - grace : now;
        if (lag > maxLag || time >= freshUntil || time >= entry.end || changed.get(0) > entry.position) {
            return null;
        }
        for (int slot : entry.slots) {
            if (changed.get(slot) > entry.position) {
                return null;
            }
        }
        return entry.verdict;
    }

    /** Takes the changes and the times of an answer of this run. Answers may come in any order. */
    void apply(Answer answer, long sent) {
        for (int slot : answer.changed()) {
            changed.set(slot, Math.max(changed.get(slot), answer.position()));
        }
        position = Math.max(position, answer.position());
        heard = Math.max(heard, sent);
        if (answer.fresh() > 0) {
            heardFresh = Math.max(heardFresh, sent);
            fresh = Math.max(fresh, sent + answer.fresh());
        }
    }

    void remember(Key key, Entry entry) {
        Link known = entries.get(key);
        if (known != null && known.entry.position > entry.position || key.length() > MAX_KEY) {
            return;
        }
        if (known != null) {
            forget(key);
        }
        Link link = new Link(key, entry, size(key, entry));
        link.older = ring.older;
        link.newer = ring;
        ring.older.newer = link;
        ring.older = link;
        entries.put(key, link);
        size += link.size;
        while (size > limit) {
            forget(ring.newer.key);
        }
    }

    void forget(Key key) {
        Link link = entries.remove(key);
        if (link != null) {
            link.older.newer = link.newer;
            link.newer.older = link.older;
            size -= link.size;
        }
    }

    int count() {
        return entries.size();
    }

    /** Returns a little more than the bytes that a JVM needs for an entry. */
    private static long size(Key key, Entry entry) {
        return key.length() + 320L + 4L * entry.slots.length;
    }
}
