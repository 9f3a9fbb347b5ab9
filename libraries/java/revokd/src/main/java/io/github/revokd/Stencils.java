package io.github.revokd;

import java.util.ArrayList;
import java.util.Collections;
import java.util.Comparator;
import java.util.List;
import java.util.Map;

/** The stencils of one {@link Memory}, and the choice of tokens for which the node is asked for another. */
final class Stencils {
    static final int MAX = 32;

    private static final long PAUSE = 250; // milliseconds between two requests, because a pattern takes time to compile
    private static final long RENEW = 60_000; // The node sees a token of each stencil so often, and learns from it.
    private static final int TRIAL_MISSES = 512; // A trial lasts at most so many tokens, or this time.
    private static final long TRIAL = 60_000;
    private static final String CROWDED =
            "tokens have more than " + MAX + " layouts: each issuer, header, and set or order of claim names makes one";

    volatile String remark; // about the latest token without a stencil

    private final Memory memory;
    private volatile Stencil[] all = {}; // newest first
    private long asked = Clock.NEVER;
    private long sampled = Clock.NEVER;
    private Key sample;
    private Stencil trial; // the newest, if there are too many layouts
    private long misses; // since then
    private long patience = 1; // the misses that a trial lasts

    Stencils(Memory memory) {
        this.memory = memory;
    }

    /** Returns what the newest stencil that counts at this time reads from a token, or null. */
    Stencil.Fit fit(Key key, long time) {
        byte[] payload = null;
        for (Stencil stencil : all) {
            if (counts(stencil.terms, time) && stencil.hasContext(key)) {
                payload = payload == null ? key.payload() : payload;
                Stencil.Fit fit = payload == null ? null : stencil.fit(key, payload);
                if (fit != null || payload == null) {
                    return fit;
                }
            }
        }
        return null;
    }

    boolean counts(Terms terms, long time) {
        return memory.stands(terms.position, terms.end, time);
    }

    static boolean isOld(Terms terms, long now) {
        return now - terms.sent >= RENEW;
    }

    /** Counts a token that has fitted none. */
    synchronized void miss() {
        misses++;
        remark = remark == null ? Tally.UNMATCHED : remark;
    }

    /** Reports whether this token of an old stencil is to be asked about. A flood of odd tokens cannot prevent that. */
    synchronized boolean takeSample(Key key, long now) {
        if (now - sampled < PAUSE) {
            return false;
        }
        sampled = now;
        asked = now;
        sample = key;
        return true;
    }

    /** Returns the index of the token for which a call asks for a stencil, or -1. */
    synchronized int wanted(List<Key> keys, long now) {
        int index = sample == null ? -1 : keys.indexOf(sample);
        if (index >= 0) {
            sample = null;
            return index;
        }

        boolean onTrial = trial != null && isUnused(trial) && misses < patience && now - trial.terms.sent < TRIAL;
        for (int i = 0; i < keys.size() && now - asked >= PAUSE && !onTrial; i++) {
            Stencil.Fit fit = fit(keys.get(i), now);
            if (fit == null ? keys.get(i).payload() != null
                    : isOld(fit.terms(), now) || fit.end() > fit.terms().latest) {
                asked = now;
                return i;
            }
        }
        return -1;
    }

    /** Takes the answer about a token for which a stencil was wanted. */
    void take(Map<?, ?> item, Key example, long position, long sent) {
        if (item.get("no_stencil") instanceof String why) {
            remark = why;
        } else if (item.get("stencil") != null) {
            try {
                add(new Stencil(Json.map(item.get("stencil")), example, position, sent));
            } catch (IllegalArgumentException unusable) { // Its message may quote the pattern.
                remark = "a stencil of the node is malformed, or does not fit its example";
            }
        }
    }

    synchronized void clear() {
        all = new Stencil[0];
    }

    int count(long now) {
        return (int) List.of(all).stream().filter(stencil -> counts(stencil.terms, now)).count();
    }

    private synchronized void add(Stencil stencil) {
        List<Stencil> kept = new ArrayList<>(List.of(all));
        Stencil same = kept.stream().filter(stencil::sameAs).findFirst().orElse(null);
        if (same != null) {
            stencil.terms.used = same.terms.used;
            kept.remove(same);
        } else {
            makeRoom(kept, stencil);
        }
        if (same == null || Tally.UNMATCHED.equals(remark)) {
            remark = trial == null ? null : CROWDED;
        }

        kept.add(0, stencil);
        all = kept.toArray(Stencil[]::new);
    }

    /** Tokens with odd layouts replace each other's stencils, and not those that clear tokens. */
    private void makeRoom(List<Stencil> kept, Stencil stencil) {
        long now = stencil.terms.sent;
        boolean failed = kept.contains(trial) && counts(trial.terms, now) && isUnused(trial);
        boolean wasted = kept.size() == MAX && kept.stream().filter(Stencils::isUnused).count() > MAX / 2;
        boolean crowded = failed || wasted || count(now) >= MAX;
        patience = failed ? Math.min(2 * patience, TRIAL_MISSES) : Math.max(patience / 2, 1);
        trial = crowded ? stencil : null;
        misses = 0;
        kept.removeIf(old -> crowded && isUnused(old)); // Each would slow every search down.

        if (kept.size() == MAX) {
            Comparator<Stencil> voidFirst = Comparator.comparing(one -> counts(one.terms, now));
            kept.remove(Collections.min(
                    kept, voidFirst.thenComparingLong(one -> one.terms.used).thenComparingLong(one -> one.terms.sent)));
        }
    }

    private static boolean isUnused(Stencil stencil) {
        return stencil.terms.used == Clock.NEVER;
    }
}
