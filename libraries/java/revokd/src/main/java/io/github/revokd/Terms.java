package io.github.revokd;

import java.util.Map;

/** When a {@link Stencil} counts, and which times it admits. The tokens that it has read keep this, and outlast it. */
final class Terms {
    private static final long MAX_NUMBER = 1L << 53; // Sums of such numbers do not overflow.

    final long position;
    final long sent;
    final long end;
    final long latest; // of the end of a token. It does not advance, so a newer stencil may admit more.
    volatile long used = Clock.NEVER; // when the stencil has last cleared a token

    private final long life;
    private final long earliest;
    private final long newest; // in milliseconds

    /** Reads the terms of a stencil. Malformed ones are an illegal argument. */
    Terms(Map<?, ?> said, long position, long sent) {
        this.position = position;
        this.sent = sent;
        end = sent + Json.number(said.get("keep_ms"), 0, MAX_NUMBER);
        life = Json.number(said.get("life"), -MAX_NUMBER, MAX_NUMBER);
        earliest = Json.number(said.get("earliest"), -MAX_NUMBER, MAX_NUMBER);
        latest = Json.number(said.get("latest"), -MAX_NUMBER, Tags.MAX_UNSIGNED - 1); // Later, no floor would hold.
        newest = said.get("newest_ms") == null ? MAX_NUMBER : Json.number(said.get("newest_ms"), 0, MAX_NUMBER);
    }

    /** Reports whether the times of a token are within the limits. */
    boolean admits(Stencil.Fit fit, long now) {
        long age = (now - sent + 999) / 1000;
        return fit.issued() >= 0 && fit.end() >= fit.issued() && fit.end() - fit.issued() <= life
                && fit.end() >= earliest + age && fit.end() <= latest;
    }

    /** Reports whether a token that the stencil admits is dated in the future. */
    boolean isAhead(Stencil.Fit fit, long now) {
        return 1000 * (fit.issued() > 0 ? fit.issued() : fit.end()) > newest + now - sent;
    }
}
