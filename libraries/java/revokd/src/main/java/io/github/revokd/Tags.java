package io.github.revokd;

import static io.github.revokd.Settings.require;
import static java.nio.ByteOrder.LITTLE_ENDIAN;

import java.nio.ByteBuffer;
import java.util.Base64;
import java.util.List;
import java.util.Map;

/**
 * The tags of a node's records up to a position: a Bloom filter and cutoffs, which come in pages, and the tags added
 * since. It only grows, so answers may come in any order. What is malformed is an illegal argument.
 */
final class Tags {
    static final long MAX_UNSIGNED = 0xffff_ffffL; // also the floor of a record that is no cutoff
    static final int MAX_BYTES = 64 << 20;
    static final int MAX_ADDED = 1 << 16; // With so many a new filter is loaded, and with twice as many this one goes.

    final String id;
    final Object mark = new Object();
    volatile long position;

    private final ByteBuffer data;
    private final int bloom; // bytes
    private final int cutoffs;
    private final int shift; // leaves the top bits of a tag, which about 16 cutoffs share
    private final int[] starts; // for each value of these bits, the first cutoff that has at least that
    private final long reloadAt;
    private final Floors added = new Floors();

    /** Begins a download. */
    Tags(Map<?, ?> page, long now) {
        id = page.get("id") instanceof Long number ? number.toString() : Json.text(page.get("id"));
        position = Json.number(page.get("position"), 0, Long.MAX_VALUE);
        reloadAt = now + Json.number(page.get("reload_ms"), 0, Long.MAX_VALUE / 4);
        int size = (int) Json.number(page.get("size"), 1, MAX_BYTES);
        bloom = (int) Json.number(page.get("bloom"), 1, size);
        cutoffs = (size - bloom) / 8;
        require(id.matches("[\\w.~-]{1,128}") && (size - bloom) % 8 == 0, "a bad page");
        data = ByteBuffer.allocate(size).order(LITTLE_ENDIAN);
        shift = Integer.numberOfLeadingZeros(cutoffs / 16 | 2) + 1;
        starts = new int[(1 << 32 - shift) + 1];
    }

    static int tag(Object value) {
        return (int) Json.number(value, 0, MAX_UNSIGNED);
    }

    /** Returns the bytes that the pages have brought. */
    int offset() {
        return data.position();
    }

    /** Takes a page, unless it does not continue this download. */
    boolean append(Map<?, ?> page) {
        if (!id.equals(String.valueOf(page.get("id"))) || !Long.valueOf(offset()).equals(page.get("offset"))) {
            return false;
        }
        byte[] bytes = Base64.getDecoder().decode(Json.text(page.get("data")));
        require(bytes.length > 0 && bytes.length <= data.remaining(), "a page of a bad size");
        data.put(bytes);
        if (complete()) {
            index();
        }
        return true;
    }

    boolean complete() {
        return !data.hasRemaining();
    }

    /** Takes the pairs of tags and floors up to a position. Readers take no lock, so the position comes last. */
    void add(List<?> pairs, long to) {
        require(pairs.size() % 2 == 0, "a tag without a floor");
        for (int i = 0; i < pairs.size(); i += 2) {
            added.raise(tag(pairs.get(i)), Json.number(pairs.get(i + 1), 0, MAX_UNSIGNED));
        }
        position = Math.max(position, to);
    }

    /** Reports whether a new filter is due, which lacks the records that have been evicted. */
    boolean isDue(long now) {
        return now >= reloadAt || added.size() >= MAX_ADDED;
    }

    boolean overflows() {
        return added.size() >= 2 * MAX_ADDED;
    }

    long bytes() {
        return data.capacity() + (long) Floors.BYTES * added.size();
    }

    /** Reports whether no record can concern a token. The pages do not change, so it has to pass them only once. */
    boolean pass(Stencil.Fit fit) {
        boolean first = fit.pages() != mark;
        for (int tag : fit.tags()) {
            long floor = Math.max(first ? floor(tag) : 0, added.get(tag));
            if (floor > fit.issued() || first && inBloom(tag)) {
                return false;
            }
        }
        return true;
    }

    /** Fills starts. A search of all cutoffs would miss the processor's cache at most of its steps. */
    private void index() {
        for (int i = 0; i < cutoffs; i++) {
            require(i == 0 || cutoff(i - 1) <= cutoff(i), "cutoffs out of order");
            starts[(int) (cutoff(i) >>> shift) + 1]++;
        }
        for (int i = 1; i < starts.length; i++) {
            starts[i] += starts[i - 1];
        }
    }

    /** Here and in floor, no branch depends on a single read. So the processor waits for several at a time. */
    private boolean inBloom(int tag) {
        int step = Integer.rotateLeft(tag * 0x9e3779b1, 16) | 1;
        return hasFourBits(tag, step) && hasFourBits(tag + 4 * step, step);
    }

    private boolean hasFourBits(int first, int step) {
        int all = 1;
        for (int i = 0; i < 4; i++) {
            int bit = Integer.remainderUnsigned(first + i * step, 8 * bloom);
            all &= data.get(bit >>> 3) >> (bit & 7);
        }
        return all != 0;
    }

    /** Returns the floor that the cutoffs give a tag, or 0. */
    private long floor(int tag) {
        long wanted = Integer.toUnsignedLong(tag);
        int low = starts[tag >>> shift];
        for (int left = starts[(tag >>> shift) + 1] - low; left > 1; left -= left / 2) {
            int beyond = (int) (wanted - cutoff(low + left / 2) >> 63); // all ones if that cutoff is above the tag
            low += left / 2 & ~beyond;
        }
        return low < cutoffs && cutoff(low) == wanted ? cutoff(cutoffs + low) : 0;
    }

    /** Returns a number behind the Bloom filter: first come the tags of the cutoffs, and then their floors. */
    private long cutoff(int index) {
        return Integer.toUnsignedLong(data.getInt(bloom + 4 * index));
    }
}
