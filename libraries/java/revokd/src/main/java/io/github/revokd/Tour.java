package io.github.revokd;

import java.io.IOException;
import java.net.SocketTimeoutException;
import java.util.ArrayList;
import java.util.List;

/** One call of /v1/sync. It asks one node after the other, until one is healthy and has the writes of this process. */
final class Tour {
    private static final double SHARE = 0.6; // of the remaining time, for a node that is not the last
    private static final long REST = 500; // milliseconds without calls after a failure, so that threads do not pile up
    private static final long STALL = 500; // milliseconds after which a node may have closed a connection in good faith
    private static final long OVERDUE = 300; // milliseconds beyond a poll's wait, after which other nodes are asked
    private static final long SPARE = 500; // milliseconds for which a check outlasts the time when evidence counts
    private static final long MIN_PAUSE = 25; // milliseconds before a check asks again. They double each time.
    private static final long MAX_PAUSE = 200;

    private final State state;
    private final List<Nodes.Node> nodes;
    private final long refutations; // of the evidence, when this tour began
    private final List<String> errors = new ArrayList<>();
    private Answer lagging; // It is valid, and serves if no node is healthy.
    private Answer isolated; // It is valid but has no quorum, and serves if no other has one.
    private Answer unfit; // It is stale or lacks a write, so it calls no token active.
    private boolean failed;
    private boolean lacked;
    private boolean behind;
    private boolean moved; // The process has turned to another node during a poll.
    private int permanentFailures;

    private Tour(State state) {
        this.state = state;
        nodes = state.nodes.tour();
        refutations = state.evidence.refutations();
    }

    /** Returns null if no node has answered by the deadline, or after an interrupt. */
    static Answer run(State state, State.Question question, Deadline deadline) {
        Tour tour = new Tour(state);
        Answer answer = tour.askEach(question, deadline);
        Deadline extended = deadline.plus(state.settings.overtime());
        if (answer == null && state.settings.overtime() > 0) {
            extended = extended.within(Math.max(extended.left(), state.evidence.untilItCounts() + SPARE));
        }
        for (long pause = MIN_PAUSE; answer == null; pause = Math.min(2 * pause, MAX_PAUSE)) {
            Deadline limit = tour.behind ? deadline : extended;
            if (question.keys().isEmpty() || !tour.awaitRefutation(limit, pause)) {
                return tour.finish(question);
            }
            tour = new Tour(state);
            answer = tour.askEach(question, limit.within(Math.min(limit.left(), state.settings.timeout())));
        }
        return answer;
    }

    /** Returns an answer that serves, or null. */
    private Answer askEach(State.Question first, Deadline until) {
        State.Question question = first;
        Deadline deadline = until;
        for (int i = 0; i < nodes.size(); i++) {
            Nodes.Node node = nodes.get(i);
            long time = (i == nodes.size() - 1 ? deadline : deadline.share(SHARE)).left();
            if (time == 0) {
                state.search.start();
                break;
            }
            long began = deadline.waited();
            Deadline share = deadline.within(time + question.waitFor());
            boolean watched = question.polls() && node == nodes.get(0);
            if (isolated != null) {
                node.redial();
            }
            try {
                State.Reply reply = ask(node, question, watched ? watch(share, question) : backUp(share, node));
                if (ends(node, question, reply)) {
                    return serve(reply.answer().noQuorum() ? isolated : reply.answer());
                }
            } catch (IOException error) {
                if (Thread.currentThread().isInterrupted()) { // It has closed the socket of a virtual thread.
                    return lagging;
                }
                if (watched && hasMoved()) {
                    moved = true;
                    return null;
                }
                errors.add(node.failure(error));
                failed = true;
                permanentFailures += Outage.isPermanent(error) ? 1 : 0;
                node.disconnect();
                node.leave();
                if (error instanceof SocketTimeoutException) { // What is left may be too short for any node.
                    state.search.start();
                }
            }
            if (!question.keys().isEmpty() && isRefused()) {
                break;
            }
            deadline = deadline.plus(Math.min(question.waitFor(), deadline.waited() - began)); // A long poll is free.
            question = question.withoutWait();
        }
        return lagging == null ? null : serve(lagging);
    }

    /** Reports whether a node that is unfit has refused all tokens, and cannot have missed an unblock. */
    private boolean isRefused() {
        return unfit != null && unfit.judgesAll() && !unfit.noQuorum();
    }

    /**
     * Waits until it is known whether there is an outage. Reports whether there is none, and time to ask again after
     * the pause.
     */
    private boolean awaitRefutation(Deadline limit, long pause) {
        boolean refusedBehind = isolated != null && isolated.behind() && isolated.judgesAll();
        if (lacked || isRefused() || refusedBehind) {
            return false;
        }
        while (!state.evidence.holds() && !limit.passed() && !Thread.currentThread().isInterrupted()) {
            if (state.evidence.refutations() != refutations) {
                limit.sleep(pause);
                return !limit.passed();
            }
            state.search.start();
            limit.sleep(MIN_PAUSE);
        }
        return false;
    }

    /** Returns the best answer that there is, or null. */
    private Answer finish(State.Question question) {
        if (moved) {
            return state.sync(question.withoutWait());
        }
        if (Thread.currentThread().isInterrupted() && !state.evidence.holds()) { // The nodes may be well.
            return null;
        }
        return isolated == null ? giveUp(question) : serve(isolated);
    }

    /** Lets a poll end when the process turns to another node, and looks for one as soon as the poll is overdue. */
    private Deadline watch(Deadline share, State.Question poll) {
        Deadline due = share.within(poll.waitFor() + OVERDUE);
        return share.heldFor(poll.waitFor()).orWhen(this::hasMoved).afterEachSlice(() -> {
            if (due.passed() && !hasMoved()) {
                state.search.start();
            }
        });
    }

    /** Sends a probe after a slow call, because that outlasts the timeout. A far node may need all of its time. */
    private Deadline backUp(Deadline share, Nodes.Node node) {
        Deadline due = share.within(Math.max(OVERDUE, state.settings.timeout() / 4));
        return share.afterEachSlice(() -> {
            if (due.passed()) {
                state.search.probe(node);
            }
        });
    }

    private boolean hasMoved() {
        return nodes.get(0) != state.nodes.current();
    }

    /** Asks again if it was this process that has spoilt the answer, by standing still. */
    private State.Reply ask(Nodes.Node node, State.Question question, Deadline deadline) throws IOException {
        long stalled = deadline.stalled();
        try {
            State.Reply reply = state.ask(node, question, deadline);
            if (!reply.late() || deadline.passed()) {
                return reply;
            }
        } catch (IOException error) {
            if (deadline.stalled() - stalled < STALL || deadline.passed() || Thread.currentThread().isInterrupted()) {
                throw error;
            }
        }
        return state.ask(node, question.withoutWait(), deadline);
    }

    /** Notes an answer, and reports whether it serves the call at once. */
    private boolean ends(Nodes.Node node, State.Question question, State.Reply reply) {
        Answer answer = reply.answer();
        if (!answer.behind() && (answer.fresh() == 0 || reply.lacksWrite())) {
            unfit = answer;
            lacked |= answer.fresh() > 0;
            errors.add(node + ": " + (answer.fresh() == 0 ? "the node is not up to date" : State.LACKING.hint()));
            node.leave();
            return false;
        }
        if (answer.noQuorum()) {
            isolated = isolated == null ? answer : isolated;
            behind |= answer.behind();
            errors.add(node + (answer.behind() ? ": the node is catching up" : ": the node reaches no quorum"));
            boolean serves = lagging == null && (question.keys().isEmpty() || state.evidence.holds());
            if (serves) {
                state.search.start();
            }
            return serves;
        }
        state.search.end();
        if (answer.healthy()) {
            if (node != nodes.get(0)) { // A slow answer of the first must not undo a move that was made meanwhile.
                node.use();
            }
            return true;
        }
        if (lagging != null) {
            return false;
        }
        lagging = answer;
        errors.add(node + ": the node lags behind the cluster");
        return !state.nodes.beginSearch();
    }

    private Answer serve(Answer answer) {
        state.recovered();
        state.report(errors);
        return answer;
    }

    private Answer giveUp(State.Question question) {
        state.report(errors.isEmpty() ? List.of("timed out") : errors);
        if (lacked) {
            state.recovered();
        } else {
            state.outage.fail(permanentFailures == nodes.size());
        }
        // A node takes half a second to say that it lacks a write, and only the first of a tour has that much time.
        if (lacked || unfit == null && state.pending.count > 0) {
            nodes.get(1 % nodes.size()).use();
        }
        // A stale node beside silent ones makes each check wait too. The follower's calls make no check wait.
        if (failed && !question.keys().isEmpty() && state.evidence.holds()) {
            state.restUntil = state.settings.standIn() == null ? state.settings.clock().now() + REST : Clock.NEVER;
            state.nodes.clustered = false; // An outage must not multiply the connections.
        }
        return unfit;
    }
}
