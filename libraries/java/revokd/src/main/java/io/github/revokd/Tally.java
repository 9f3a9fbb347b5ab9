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
    static final String UNREADABLE = "tokens have more than 8 KiB, or padding in their base64url";
    static final String LIMITED =
            "tokens have expired, or seem to outlive the lowest lifetime that their issuer has or lately had";
    static final String LISTED = "revocations may concern many tokens: they are revoked, or share a value that "
            + "a minimum version or a block names, or lack iat";
    static final String AHEAD = "tokens are dated in the future: correct the clocks, or set skew in an issuers file";
    static final String BEHIND = "the filter is catching up with many revocations";

    private static final int SOME = 10; // Fewer of the recent tokens may be revoked, or hit the filter by chance.
    private static final int MANY = 50;
    private static final double TRY = 1 / 16.0; // While none of them is cleared, this share tries the filter.
    // Its multiples have no short period, which could always skip the second token of a request.
    private static final double GOLDEN = 0.618034;
    private static final long SEARCH = 2; // milliseconds between two searches for an example at such a time

    volatile long streak; // of new tokens that were not cleared
    volatile String latest = UNMATCHED; // the cause for the last of them

    private final String[] recent = new String[100]; // The cause is null for a cleared token.
    private final Set<String> logged = new HashSet<>();
    private int next;
    private long misses;
    private long searched = Clock.NEVER;

    /** Reports whether a new token is taken to miss like the latest, because a try would only cost time. */
    boolean skips() {
        return streak >= recent.length && streak * GOLDEN % 1 >= TRY;
    }

    /** Reports whether a call may look for a token that needs a stencil. Only a busy process omits any. */
    synchronized boolean searches(long now) {
        if (streak >= recent.length && now - searched < SEARCH) {
            return false;
        }
        searched = now;
        return true;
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
        String cause = Stream.of(UNMATCHED, UNREADABLE, LIMITED, LISTED, AHEAD, BEHIND)
                .max(Comparator.comparingInt(one -> Collections.frequency(causes, one))).orElseThrow();
        if (Collections.frequency(causes, cause) >= SOME) {
            return cause.equals(UNMATCHED) && remark != null ? remark : cause;
        }
        return causes.contains(UNMATCHED) ? remark : null;
    }

    private void add(String cause) {
        recent[next] = cause;
        next = (next + 1) % recent.length;
    }
}
