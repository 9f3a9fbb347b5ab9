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

    private final Memory memory;
    private final Shared shared;
    private final Stencils stencils;
    private volatile Tags tags;
    private volatile Refusal refusal;
    private Tags download;

    /** What outlasts the run of a node. The lock of {@link State} guards warned. */
    static final class Shared {
        final LongAdder cleared = new LongAdder();
        final LongAdder unmatched = new LongAdder();
        final Tally tally = new Tally();
        final State state;
        boolean warned;

        Shared(State state) {
            this.state = state;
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

    boolean loaded() {
        return tags != null;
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

        Stencil.Fit fit = known;
        Stencil stencil = stencils.of(fit, time);
        if (stencil == null || Stencils.isOld(stencil, now)) { // A newer one may fit too.
            fit = stencils.fit(key, time);
            stencil = stencils.of(fit, time);
        }
        if (stencil == null) {
            return miss(key.payload() == null ? Tally.UNREADABLE : Tally.UNMATCHED, unanswered);
        }

        if (!stencil.admits(fit, now)) {
            return miss(Tally.LIMITED, unanswered);
        }
        if (!listed.pass(fit)) {
            return miss(Tally.LISTED, unanswered);
        }
        if (stencil.isAhead(fit, now) && canAsk(unanswered)) {
            return miss(Tally.AHEAD, unanswered);
        }
        if (Stencils.isOld(stencil, now) && canAsk(unanswered) && stencils.takeSample(key, now)) {
            return null;
        }

        if (known == null) {
            shared.tally.hit();
        }
        if (stencil.used != now) { // Threads that all wrote here would slow each other down.
            stencil.used = now;
        }
        shared.cleared.increment();
        if (unanswered) { // The usual way of a hit counts it itself.
            shared.state.hits.increment();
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
        // On a slow link, a page that times out would prolong the outage.
        if (question.waitFor() > 0 && !shared.state.outage.lasts() && (listed == null || listed.isDue(now))) {
            query.add(nextPage());
        }
        // A call with a request's Revokd-After does not show that the node has the latest write of this process.
        boolean learns = question.after().isEmpty() && !question.keys().isEmpty() && shared.tally.searches(now);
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

    FilterStatus status(long now) {
        Tags listed = tags;
        Refusal refused = refusal;
        FilterStatus.State state = FilterStatus.State.ON;
        String reason = shared.tally.reason(stencils.remark);
        if (listed == null) {
            state = refused == null ? FilterStatus.State.LOADING : refused.state;
            reason = refused == null ? "the filter has not been loaded yet" : refused.reason;
        }
        return new FilterStatus(state, Optional.ofNullable(reason), shared.cleared.sum(), shared.unmatched.sum(),
                stencils.count(now), listed == null ? 0 : listed.bytes());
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
        if (reason != null) {
            shared.state.log.warn("the filter clears few new tokens: " + reason);
        }
        return null;
    }

    private boolean isPaused(long now) {
        Refusal refused = refusal;
        return refused != null && now < refused.until;
    }

    private synchronized String nextPage() {
        return download == null ? "offset=0" : "offset=" + download.offset() + "&id=" + download.id;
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
            // During a reload there are two filters, and the application needs its heap too.
            long limit = Math.min(Tags.MAX_BYTES, Runtime.getRuntime().maxMemory() / 4);
            long size = Json.number(page.get("size"), 1, Long.MAX_VALUE);
            if (size > limit) {
                refuse(FilterStatus.State.TOO_LARGE, "the filter has " + size
                        + " bytes, which is more than 64 MiB or a quarter of the heap", now + RETRY);
                return;
            }
            download = new Tags(page, now);
            refusal = null;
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
        if (!shared.warned) {
            shared.warned = true;
            shared.state.log.warn("the filter is off, so each new token needs a call: " + reason);
        }
    }
}
