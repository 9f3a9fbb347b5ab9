package io.github.revokd;

import java.util.ArrayList;
import java.util.Collections;
import java.util.Comparator;
import java.util.List;

/** The stencils of one {@link Memory}, and the choice of tokens for which the node is asked for another. */
final class Stencils {
    static final int MAX = 32;

    private static final long PAUSE = 250; // milliseconds between two requests, because a pattern takes time to compile
    private static final long RENEW = 60_000; // The node sees a token of each stencil so often, and learns from it.

    private final Memory memory;
    private volatile Stencil[] all = {}; // newest first
    private long asked = Clock.NEVER;
    private long sampled = Clock.NEVER;
    private Key sample;

    Stencils(Memory memory) {
        this.memory = memory;
    }

    /** Returns what the newest stencil that counts at this time reads from a token, or null. */
    Stencil.Fit fit(Key key, long time) {
        byte[] payload = null;
        for (Stencil stencil : all) {
            if (counts(stencil, time) && stencil.hasContext(key)) {
                payload = payload == null ? key.payload() : payload;
                Stencil.Fit fit = payload == null ? null : stencil.fit(key, payload);
                if (fit != null || payload == null) {
                    return fit;
                }
            }
        }
        return null;
    }

    /** Returns the stencil of a fit if it counts at this time, and otherwise null. The fit may be null. */
    Stencil of(Stencil.Fit fit, long time) {
        for (Stencil stencil : all) {
            if (fit != null && stencil.mark == fit.stencil()) {
                return counts(stencil, time) ? stencil : null;
            }
        }
        return null;
    }

    static boolean isOld(Stencil stencil, long now) {
        return now - stencil.sent >= RENEW;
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

        for (int i = 0; i < keys.size() && now - asked >= PAUSE; i++) {
            Stencil.Fit fit = fit(keys.get(i), now);
            Stencil stencil = of(fit, now);
            if (stencil == null ? keys.get(i).payload() != null : isOld(stencil, now) || !stencil.admits(fit, now)) {
                asked = now;
                return i;
            }
        }
        return -1;
    }

    synchronized void add(Stencil stencil, long now) {
        List<Stencil> kept = new ArrayList<>(List.of(all));
        Stencil same = kept.stream().filter(stencil::sameAs).findFirst().orElse(null);
        if (same != null) {
            stencil.used = same.used;
            kept.remove(same);
        } else if (kept.size() == MAX) { // Those that have never cleared a token have the earliest time of use.
            Comparator<Stencil> voidFirst = Comparator.comparing(one -> counts(one, now));
            kept.remove(Collections.min(
                    kept, voidFirst.thenComparingLong(one -> one.used).thenComparingLong(one -> one.sent)));
        }

        kept.add(0, stencil);
        all = kept.toArray(Stencil[]::new);
    }

    synchronized void clear() {
        all = new Stencil[0];
    }

    int count(long now) {
        return (int) List.of(all).stream().filter(stencil -> counts(stencil, now)).count();
    }

    private boolean counts(Stencil stencil, long time) {
        return memory.stands(stencil.position, stencil.end, time);
    }
}
