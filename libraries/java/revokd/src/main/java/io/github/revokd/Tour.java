package io.github.revokd;

import java.io.IOException;
import java.util.ArrayList;
import java.util.List;

/** One call of /v1/sync. It asks one node after the other, until one is healthy and has the writes of this process. */
final class Tour {
    private static final double SHARE = 0.6; // of the remaining time, for a node that is not the last
    private static final long REST = 500; // milliseconds without calls after a failure, so that threads do not pile up
    private static final long STALL = 500; // milliseconds after which a node may have closed a connection in good faith

    private final State state;
    private final List<Nodes.Node> nodes;
    private final List<String> errors = new ArrayList<>();
    private Answer lagging; // It is valid, and serves if no node is healthy.
    private Answer unfit; // It is stale or lacks a write, so it calls no token active.
    private boolean failed;
    private boolean lacked;
    private int permanentFailures;

    Tour(State state) {
        this.state = state;
        nodes = state.nodes.tour();
    }

    /** Returns null if no node has answered by the deadline, or after an interrupt. */
    Answer run(State.Question first, Deadline until) {
        State.Question question = first;
        Deadline deadline = until;
        for (Nodes.Node node : nodes) {
            if (deadline.passed()) {
                break;
            }
            long began = deadline.waited();
            Deadline share = node == nodes.get(nodes.size() - 1) ? deadline : deadline.share(SHARE);
            try {
                State.Reply reply = ask(node, question, share.plus(question.waitFor()));
                if (ends(node, reply)) {
                    return serve(reply.answer());
                }
            } catch (IOException error) {
                if (Thread.currentThread().isInterrupted()) { // It has closed the socket of a virtual thread.
                    return lagging;
                }
                errors.add(node.failure(error));
                failed = true;
                permanentFailures += Outage.isPermanent(error) ? 1 : 0;
                node.disconnect();
                node.leave();
            }
            if (unfit != null && !question.keys().isEmpty() && unfit.judgesAll()) {
                break;
            }
            deadline = deadline.plus(Math.min(question.waitFor(), deadline.waited() - began)); // A long poll is free.
            question = new State.Question(question.keys(), question.after(), 0);
        }
        return lagging == null ? giveUp(first) : serve(lagging);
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
        return state.ask(node, new State.Question(question.keys(), question.after(), 0), deadline);
    }

    /** Notes an answer, and reports whether it serves the call at once. */
    private boolean ends(Nodes.Node node, State.Reply reply) {
        Answer answer = reply.answer();
        if (answer.fresh() == 0 || reply.lacksWrite()) {
            unfit = answer;
            lacked |= answer.fresh() > 0;
            errors.add(node + ": " + (answer.fresh() == 0 ? "the node is not up to date" : State.BEHIND.hint()));
            node.leave();
            return false;
        }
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
        if (failed && !lacked && !question.keys().isEmpty()) {
            state.restUntil = state.settings.standIn() == null ? state.settings.clock().now() + REST : Clock.NEVER;
            state.nodes.clustered = false; // An outage must not multiply the connections.
        }
        return unfit;
    }
}
