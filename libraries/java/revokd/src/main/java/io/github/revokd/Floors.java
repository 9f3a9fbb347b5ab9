package io.github.revokd;

import java.util.concurrent.atomic.AtomicLongArray;

/**
 * The highest floor of each tag, for one writer and any number of readers. A map of boxed numbers could take 10 MB of a
 * small heap, and this takes a fifth of that. Tags are hashes, so their low bits choose the cell.
 */
final class Floors {
    static final int BYTES = 16; // for each tag, when the table is as full as it gets

    private volatile AtomicLongArray cells = new AtomicLongArray(16); // A cell has a tag above its floor, or is 0.
    private volatile int size;

    int size() {
        return size;
    }

    /** Returns the floor of a tag, or 0. */
    long get(int tag) {
        AtomicLongArray table = cells;
        long cell = table.get(find(table, tag));
        return cell >> 32 == tag ? cell & Tags.MAX_UNSIGNED : 0; // The writer may have filled a free cell meanwhile.
    }

    void raise(int tag, long floor) {
        long known = get(tag);
        if (floor <= known) {
            return;
        }
        if (known == 0 && 2 * ++size > cells.length()) {
            grow();
        }
        cells.set(find(cells, tag), (long) tag << 32 | floor);
    }

    private void grow() {
        AtomicLongArray larger = new AtomicLongArray(2 * cells.length());
        for (int i = 0; i < cells.length(); i++) {
            long cell = cells.get(i);
            if (cell != 0) {
                larger.set(find(larger, (int) (cell >> 32)), cell);
            }
        }
        cells = larger;
    }

    /** Returns the cell that has a tag, or else a free one for it. */
    private static int find(AtomicLongArray table, int tag) {
        int mask = table.length() - 1;
        int at = tag & mask;
        for (long cell = table.get(at); cell != 0 && cell >> 32 != tag; cell = table.get(at)) {
            at = at + 1 & mask;
        }
        return at;
    }
}
