package io.github.revokd;

import static io.github.revokd.Settings.require;

import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.StringJoiner;
import java.util.concurrent.atomic.LongAdder;

/**
 * Finds tokens active that the process has never seen, as docs/contributing/sync.md describes it. It belongs to one
 * {@link Memory}, which decides whether anything counts now. Checks take no lock.
 */
final class Filter {
    private static final String NO_FILTER =
            "the answer has no filter: let the proxy before the node pass the header Revokd-Filter on";
    private static final long RETRY = 60_000; // milliseconds without a header, unless the node says how many
    private static final long MAX_RETRY = 86_400_000;
    private static final long FIRST_NEEDS = 256;

    private final Memory memory;
    private final Shared shared;
    private final Stencils stencils;
    private volatile Tags tags;
    private volatile Refusal refusal;
    private volatile Tags download;
    private final LongAdder calls = new LongAdder(); // for new tokens, made or spared, since a download has last begun
    private volatile long needs = FIRST_NEEDS; // the calls from which an automatic download pays

    /** When the filter is loaded: never, at once, or once that pays. */
    enum Mode { OFF, ON, AUTOMATIC }

    /** What outlasts the run of a node. Writers of its variables hold the lock of {@link State}. */
    static final class Shared {
        final LongAdder cleared = new LongAdder();
        final LongAdder unmatched = new LongAdder();
        final Tally tally = new Tally();
        final State state;
        final boolean automatic;
        final long room;
        volatile int refusals;
        boolean warned;
        private long reported; // how many of the cleared checks a node knows of

        Shared(State state) {
            this.state = state;
            automatic = state.settings.filter() == Mode.AUTOMATIC;
            room = room(state.settings, Runtime.getRuntime().maxMemory());
        }

        synchronized long unreported() {
            long before = reported;
            reported = cleared.sum();
            return reported - before;
        }
    }

    /** The header of a call with its line break, and the index of the token that wants a stencil, or -1. */
    record Request(String header, int example) { }

    private record Refusal(FilterStatus.State state, String reason, long until) { }

    Filter(Memory memory, Shared shared) {
        this.memory = memory;
        this.shared = shared;
        stencils = new Stencils(memory);
    }

    /** Returns the most bytes of a filter. The application needs its heap too, and may never have heard of this one. */
    static long room(Settings settings, long heap) {
        long room = settings.filter() == Mode.AUTOMATIC ? 2 * Math.min(settings.memory(), heap / 16) : heap / 4;
        return Math.min(room, Tags.MAX_BYTES);
    }

    boolean loaded() {
        return tags != null;
    }

    /** Reports whether a token needs a lease to be cleared for the first time. */
    boolean needsLease() {
        return shared.automatic;
    }

    /** Counts tokens that the node has answered about. */
    void countAsked(int tokens) {
        if (tokens > 0 && tags == null) {
            calls.add(tokens);
        }
    }

    /**
     * Returns the fit of a token that is active, and otherwise null. known is its earlier fit, or null. time is now
     * less any grace. With unanswered, the check has already tried the nodes.
     */
    Stencil.Fit clear(Key key, Stencil.Fit known, long now, long time, boolean unanswered) {
        long position = memory.position; // A writer raises that of the tags first.
        Tags listed = tags;
        if (listed == null) {
            return null;
        }
        if (listed.position < position) {
            return miss(Tally.BEHIND, unanswered);
        }
        if (known == null && shared.tally.skips() && canAsk(unanswered)) {
            return miss(shared.tally.latest, false);
        }

        Stencil.Fit fit = fit(key, known, now, time, unanswered);
        if (fit == null) {
            return miss(key.payload() == null ? Tally.UNREADABLE : Tally.UNMATCHED, unanswered);
        }

        Terms terms = fit.terms();
        if (!terms.admits(fit, now)) {
            return miss(Tally.LIMITED, unanswered);
        }
        if (!listed.pass(fit)) {
            return miss(Tally.LISTED, unanswered);
        }
        if (terms.isAhead(fit, now) && canAsk(unanswered)) {
            return miss(Tally.AHEAD, unanswered);
        }
        if (Stencils.isOld(terms, now) && canAsk(unanswered) && stencils.takeSample(key, now)) {
            return null;
        }

        if (known == null) {
            shared.tally.hit();
            calls.increment();
        }
        if (terms.used != now) { // Threads that all wrote here would slow each other down.
            terms.used = now;
        }
        shared.cleared.increment();
        if (unanswered) {
            shared.state.lateHits.increment();
        }
        return fit.passed(listed.mark);
    }

    /** Returns what a call asks for, or null. Only the follower's long poll loads pages. */
    Request request(State.Question question, long now) {
        if (isPaused(now)) {
            return null;
        }

        StringJoiner query = new StringJoiner("&", "\r\nRevokd-Filter: ", "").setEmptyValue("");
        Tags listed = tags;
        if (listed != null) {
            query.add("position=" + listed.position);
        }
        long cleared = listed != null && question.waitFor() > 0 ? shared.unreported() : 0;
        if (cleared > 0) {
            query.add("cleared=" + cleared);
        }
        // On a slow link, a page that times out would prolong the outage.
        boolean loads = question.waitFor() > 0 && !shared.state.outage.lasts() && (listed == null || listed.isDue(now));
        String page = loads ? nextPage(now) : null;
        if (page != null) {
            query.add(page);
        }
        // A call with a request's Revokd-After does not show that the node has the latest write of this process.
        boolean learns = question.after().isEmpty() && !question.keys().isEmpty() && !isDormant()
                && shared.tally.searches(now);
        int example = learns ? stencils.wanted(question.keys(), now) : -1;
        if (example >= 0) {
            query.add("stencil=" + example);
        }
        return query.length() == 0 ? null : new Request(query.toString(), example);
    }

    /** Takes an answer of the memory's run, before the memory does. */
    synchronized void take(Answer answer, Request request, List<Key> keys, long sent, long now) {
        if (isPaused(now)) {
            return;
        }
        try {
            Map<?, ?> said = Json.map(answer.body().get("filter"));
            if (!(answer.body().get("filter") instanceof Map)) {
                refuse(FilterStatus.State.UNSUPPORTED, NO_FILTER, now + RETRY);
            } else if (said.get("unavailable") != null) {
                takeRefusal(said, now);
            } else {
                takeNeeds(said.get("needs"));
                takePage(said.get("page"), now);
                takeAdded(said);
            }
        } catch (IllegalArgumentException malformed) {
            refuse(FilterStatus.State.UNSUPPORTED, "the node's filter is malformed", now + RETRY);
        }

        // Behind a balancer, a node that lacks a write of this process could otherwise clear what that has revoked.
        boolean usable = answer.holds() && now < sent + answer.fresh() && !isPaused(now);
        if (usable && request.example >= 0 && answer.verdict(request.example) == Verdict.ACTIVE) {
            Map<?, ?> item = Json.map(Json.list(answer.body().get("answers")).get(request.example));
            stencils.take(item, keys.get(request.example), answer.position(), sent);
            shared.tally.streak = 0;
        }
    }

    Optional<FilterStatus> status(long now) {
        Tags listed = tags;
        Refusal refused = refusal;
        if (refused == null && isDormant()) {
            return Optional.empty();
        }

        FilterStatus.State state = FilterStatus.State.ON;
        String reason = shared.tally.reason(stencils.remark);
        if (listed == null) {
            state = refused == null ? FilterStatus.State.LOADING : refused.state;
            reason = refused == null ? "the filter has not been loaded yet" : refused.reason;
        }
        return Optional.of(new FilterStatus(state, Optional.ofNullable(reason), shared.cleared.sum(),
                shared.unmatched.sum(), stencils.count(now), listed == null ? 0 : listed.bytes()));
    }

    /** Reports whether an automatic filter waits for its first page. A writer sets tags before it clears download. */
    private boolean isDormant() {
        return shared.automatic && download == null && tags == null;
    }

    /** Returns what a stencil that counts has read from a token, or null. */
    private Stencil.Fit fit(Key key, Stencil.Fit known, long now, long time, boolean unanswered) {
        boolean counts = known != null && stencils.counts(known.terms(), time);
        if (counts && !Stencils.isOld(known.terms(), now)) {
            return known;
        }
        Stencil.Fit fit = stencils.fit(key, time); // A newer stencil may fit too.
        // The token's own may have made way for other layouts.
        return counts && fit == null && !canAsk(unanswered) ? known : fit;
    }

    /** A call that the filter could spare a token must not lock its user out. */
    private boolean canAsk(boolean unanswered) {
        return !unanswered && !shared.state.outage.lasts();
    }

    /** Returns null, as {@link #clear} does for a token that needs a call. */
    private Stencil.Fit miss(String cause, boolean unanswered) {
        if (unanswered) {
            return null;
        }
        shared.unmatched.add(cause.equals(Tally.UNMATCHED) || cause.equals(Tally.UNREADABLE) ? 1 : 0);
        if (cause.equals(Tally.UNMATCHED)) {
            stencils.miss();
        }

        String reason = shared.tally.miss(cause, stencils.remark);
        if (reason != null && !shared.automatic) {
            shared.state.log.warn("the filter clears few new tokens: " + reason);
        }
        return null;
    }

    private boolean isPaused(long now) {
        Refusal refused = refusal;
        return refused != null && now < refused.until;
    }

    /** Returns the parameters that ask for a page, or null while an automatic download has to wait. */
    private synchronized String nextPage(long now) {
        if (download != null) {
            return "offset=" + download.offset() + "&id=" + download.id;
        }
        if (!shared.automatic) {
            return "offset=0";
        }
        long count = calls.sum();
        return count >= needs && memory.isLeased(now) ? "offset=0&calls=" + count + "&room=" + shared.room : null;
    }

    private void takeNeeds(Object said) {
        if (said != null) {
            needs = Json.number(said, 0, Long.MAX_VALUE);
            refusal = null;
        }
    }

    private void takeRefusal(Map<?, ?> said, long now) {
        FilterStatus.State state = switch (Json.text(said.get("unavailable"))) {
            case "role" -> FilterStatus.State.ROLE;
            case "too_large" -> FilterStatus.State.TOO_LARGE;
            default -> FilterStatus.State.UNSUPPORTED;
        };
        long retry = Math.min(Json.number(said.get("retry_ms"), 0, Long.MAX_VALUE), MAX_RETRY);
        refuse(state, Json.text(said.get("message")), now + retry);
    }

    private void takePage(Object said, long now) {
        if (said == null) {
            return;
        }
        Map<?, ?> page = Json.map(said);
        if (Json.number(page.get("offset"), 0, Tags.MAX_BYTES) == 0) {
            long size = Json.number(page.get("size"), 1, Long.MAX_VALUE);
            if (size > shared.room) {
                String limit = shared.automatic
                        ? ", twice the setting memory, or an eighth of the heap" : " or a quarter of the heap";
                refuse(FilterStatus.State.TOO_LARGE,
                        "the filter has " + size + " bytes, which is more than 64 MiB" + limit, now + RETRY);
                return;
            }
            download = null; // What is dropped must be garbage before the new bytes are needed.
            if (shared.automatic && tags != null && tags.bytes() + size > shared.room) {
                tags = null;
            }
            download = new Tags(page, now);
            refusal = null;
            calls.reset();
        }

        if (download == null || !download.append(page)) {
            download = null;
        } else if (download.complete()) {
            tags = download;
            download = null;
            shared.warned = false;
        }
    }

    private void takeAdded(Map<?, ?> said) {
        Tags listed = tags;
        if (listed == null || said.get("from") == null) {
            return;
        }

        long from = Json.number(said.get("from"), 0, Long.MAX_VALUE);
        boolean lost = said.get("to") == null; // The node no longer has those changes.
        if (!lost && from <= listed.position) {
            require(said.get("added") instanceof List, "no added tags");
            listed.add(Json.list(said.get("added")), Json.number(said.get("to"), from, Long.MAX_VALUE));
        }
        if (lost && from == listed.position || listed.overflows()) {
            tags = null;
        }
    }

    private void refuse(FilterStatus.State state, String reason, long until) {
        refusal = new Refusal(state, reason, until);
        tags = null;
        download = null;
        stencils.clear();
        shared.refusals++;
        if (!shared.warned && !shared.automatic) {
            shared.warned = true;
            shared.state.log.warn("the filter is off, so each new token needs a call: " + reason);
        }
    }
}
