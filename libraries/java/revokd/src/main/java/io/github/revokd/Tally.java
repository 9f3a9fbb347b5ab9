package io.github.revokd;

import java.util.Arrays;
import java.util.Collections;
import java.util.Comparator;
import java.util.HashSet;
import java.util.List;
import java.util.Objects;
import java.util.Set;
import java.util.stream.Stream;

/** Why the latest new tokens have needed a call. A remark is the reason for the latest token without a stencil. */
final class Tally {
    static final String UNMATCHED = "tokens fit no stencil";
    static final String LIMITED =
            "tokens have expired, or live longer than the lowest lifetime that their issuer has or lately had";
    static final String LISTED = "revocations may concern many tokens: a minimum version or a block for a value that "
            + "they share, or a cutoff if they lack iat";
    static final String AHEAD = "tokens are dated in the future: correct the clocks, or set skew for their issuer";
    static final String BEHIND = "the filter is catching up with many revocations";

    private static final int SOME = 10; // Fewer of the recent tokens may be revoked, or hit the filter by chance.
    private static final int MANY = 50;
    private static final int TRY = 16; // While none of them is cleared, one token in so many tries the filter.

    volatile long streak; // of new tokens that were not cleared
    volatile String latest = UNMATCHED; // the cause for the last of them

    private final String[] recent = new String[100]; // The cause is null for a cleared token.
    private final Set<String> logged = new HashSet<>();
    private int next;
    private long misses;
    private long calls;

    /** Reports whether a new token is taken to miss like the latest, because a try would only cost time. */
    boolean skips() {
        return streak >= recent.length && streak % TRY != 0;
    }

    /** Is skips for a call's search for an example. Calls have a count of their own, because checks share them. */
    synchronized boolean skipsCall() {
        return streak >= recent.length && ++calls % TRY != 0;
    }

    synchronized void hit() {
        add(null);
        streak = 0;
    }

    /** Counts a token that needs a call. Returns a reason that is to be logged, or null. */
    synchronized String miss(String cause, String remark) {
        add(cause);
        latest = cause;
        streak++;
        if (++misses % MANY != 0 || Arrays.stream(recent).filter(Objects::nonNull).count() < MANY) {
            return null;
        }
        String reason = reason(remark);
        boolean learning = reason == null || reason.equals(UNMATCHED);
        return !learning && logged.add(reason) ? reason : null;
    }

    /** Returns the most frequent cause among the recent tokens, or null. */
    synchronized String reason(String remark) {
        List<String> causes = Arrays.asList(recent);
        String cause = Stream.of(UNMATCHED, LIMITED, LISTED, AHEAD, BEHIND)
                .max(Comparator.comparingInt(one -> Collections.frequency(causes, one))).orElseThrow();
        if (!cause.equals(UNMATCHED) && Collections.frequency(causes, cause) >= SOME) {
            return cause;
        }
        return causes.contains(UNMATCHED) ? remark : null;
    }

    private void add(String cause) {
        recent[next] = cause;
        next = (next + 1) % recent.length;
    }
}
