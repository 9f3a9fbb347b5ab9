package io.github.revokd;

import java.io.IOException;
import java.util.ArrayList;
import java.util.List;

/** One call of /v1/sync. It asks one node after the other, until one is healthy and has the writes of this process. */
final class Tour {
    private static final double SHARE = 0.6; // of the remaining time, for a node that is not the last
    private static final long REST = 500; // milliseconds without calls after a failure, so that threads do not pile up
    private static final long STALL = 500; // milliseconds after which a node may have closed a connection in good faith
    private static final long OVERDUE = 300; // milliseconds beyond a poll's wait, after which other nodes are asked

    private final State state;
    private final List<Nodes.Node> nodes;
    private final long quorums; // that other calls had reached when this one began
    private final List<String> errors = new ArrayList<>();
    private Answer lagging; // It is valid, and serves if no node is healthy.
    private Answer isolated; // It is valid but has no quorum, and serves if no other has one.
    private Answer unfit; // It is stale or lacks a write, so it calls no token active.
    private boolean failed;
    private boolean lacked;
    private int permanentFailures;

    Tour(State state) {
        this.state = state;
        nodes = new ArrayList<>(state.nodes.tour());
        quorums = state.search.quorums();
    }

    /** Returns the part of a deadline for one of these nodes. */
    static Deadline share(Deadline deadline, Nodes.Node node, List<Nodes.Node> nodes) {
        return node == nodes.get(nodes.size() - 1) ? deadline : deadline.share(SHARE);
    }

    /** Returns null if no node has answered by the deadline, or after an interrupt. */
    Answer run(State.Question first, Deadline until) {
        return run(first, until, !first.keys().isEmpty());
    }

    private Answer run(State.Question first, Deadline until, boolean repeats) {
        State.Question question = first;
        Deadline deadline = until;
        long overtime = repeats || first.polls() ? overtime() : 0;
        for (int i = 0; i < nodes.size(); i++) { // The list can grow.
            Nodes.Node node = nodes.get(i);
            // What a silent node leaves may be too short for a handshake.
            long fair = Math.min(overtime / 2, deadline.plus(overtime).left());
            long time = Math.max(share(deadline, node, nodes).left(), fair);
            if (time == 0) {
                break;
            }
            long began = deadline.waited();
            Deadline share = deadline.within(time + question.waitFor());
            boolean watched = question.polls() && node == nodes.get(0);
            if (isolated != null) {
                node.redial();
            }
            try {
                State.Reply reply = ask(node, question, watched ? watch(share, question) : share);
                if (ends(node, question, reply)) {
                    return serve(reply.answer());
                }
            } catch (IOException error) {
                if (Thread.currentThread().isInterrupted()) { // It has closed the socket of a virtual thread.
                    return lagging;
                }
                if (watched && node != state.nodes.current()) {
                    return state.sync(question.withoutWait());
                }
                errors.add(node.failure(error));
                failed = true;
                permanentFailures += Outage.isPermanent(error) ? 1 : 0;
                node.disconnect();
                node.leave();
            }
            if (unfit != null && !question.keys().isEmpty() && unfit.judgesAll() && !unfit.noQuorum()) {
                break;
            }
            deadline = deadline.plus(Math.min(question.waitFor(), deadline.waited() - began)); // A long poll is free.
            question = question.withoutWait();
        }
        // If another call has reached a quorum meanwhile, this is no outage, in which memory or any answer would count.
        boolean contradicted = state.settings.leased() && state.search.quorums() != quorums;
        Deadline rest = deadline.plus(overtime);
        if (lagging == null && !lacked && contradicted && repeats && !rest.passed()) {
            Answer second = new Tour(state).run(first, rest, false);
            return second == null ? isolated : second;
        }
        if (lagging == null && isolated != null) {
            if (!contradicted) {
                state.search.fail();
            }
            return serve(isolated);
        }
        return lagging == null ? giveUp(first) : serve(lagging);
    }

    /** Returns the time that a call may add to the default timeout, before its failure lets the memory count. */
    private long overtime() {
        Settings settings = state.settings;
        boolean byDefault = settings.leased() && settings.patience() > settings.timeout();
        return byDefault && !state.outage.lasts() && !state.search.inVain() ? settings.timeout() : 0;
    }

    /** Lets a poll end when the process turns to another node, and looks for one as soon as the poll is overdue. */
    private Deadline watch(Deadline share, State.Question poll) {
        Deadline due = share.within(poll.waitFor() + OVERDUE);
        return share.heldFor(poll.waitFor()).orWhen(() -> {
            boolean moved = nodes.get(0) != state.nodes.current();
            if (!moved && due.passed() && !state.outage.lasts()) { // An outage must not multiply the connections.
                state.search.start();
            }
            return moved;
        });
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
        if (answer.fresh() == 0 || reply.lacksWrite()) {
            unfit = answer;
            lacked |= answer.fresh() > 0;
            errors.add(node + ": " + (answer.fresh() == 0 ? "the node is not up to date" : State.BEHIND.hint()));
            node.leave();
            return false;
        }
        if (answer.noQuorum()) {
            isolated = isolated == null ? answer : isolated;
            errors.add(node + ": the node reaches no quorum");
            if (nodes.size() == 1) { // Only this answer may have shown that the address can be a balancer.
                state.nodes.tour().stream().filter(other -> other != node).forEach(nodes::add);
            }
            boolean serves = lagging == null && (question.keys().isEmpty() || state.search.inVain());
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
        if (failed && !lacked && !question.keys().isEmpty()) {
            state.restUntil = state.settings.standIn() == null ? state.settings.clock().now() + REST : Clock.NEVER;
            state.nodes.clustered = false; // An outage must not multiply the connections.
        }
        return unfit;
    }
}
