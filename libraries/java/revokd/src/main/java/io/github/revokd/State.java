package io.github.revokd;

import java.io.IOException;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Deque;
import java.util.List;
import java.util.concurrent.atomic.LongAdder;

/** What the process knows, and the call that keeps it up to date. The lock is never held during I/O. */
final class State {
    private static final double SHARE = 0.6; // of the remaining time, for a node that is not the last
    private static final long AFTER_LIFE = 3_600_000; // milliseconds for which nodes heed a text of Revokd-After
    private static final long REST = 500; // milliseconds without calls after a failure, so that threads do not pile up
    private static final int OTHER_RUNS = 20; // returns to the remembered run that betray a balancer
    private static final Verdict LATE = Verdict.unknown("stale", "the node is not up to date, or answered too late");
    private static final Verdict BEHIND = Verdict.unknown("after", "the node does not have an earlier write yet");

    final Settings settings;
    final Log log = new Log();
    final Nodes nodes;
    final LongAdder calls = new LongAdder();
    final LongAdder lostWrites = new LongAdder();
    volatile Memory memory;
    volatile String lastError;
    volatile long restUntil = Clock.NEVER; // After a failure, checks do not ask until then.
    volatile int unconfirmed; // the size of writes

    private final Clock clock;
    private final Deque<Written> writes = new ArrayDeque<>(); // those that no call has shown the node to hold
    private volatile Nodes.Node home; // where the remembered run has answered last
    private long written;
    private boolean strayed;
    private int returns;

    private record Written(long number, String after, long time) { }

    /** The part of a call that is the same for each node. after is empty or a header. */
    record Question(List<Key> keys, String after, long waitFor) { }

    State(Settings settings) {
        this.settings = settings;
        clock = settings.clock();
        nodes = new Nodes(settings, log);
        memory = new Memory(settings.memory(), "");
    }

    /** Returns the remembered verdict if it counts, and otherwise null. */
    Verdict recall(Key key, long now) {
        return unconfirmed > 0 || settings.maxLag() == 0 ? null : memory.recall(key, now, settings.maxLag(), 0);
    }

    /** Returns the remembered verdict that counts while no node answers, and otherwise null. */
    Verdict recallUnanswered(Key key) {
        return unconfirmed > 0 ? null : memory.recall(key, clock.now(), Long.MAX_VALUE, settings.grace());
    }

    synchronized void wrote(String after) {
        long now = clock.now();
        while (!writes.isEmpty() && now - writes.peek().time > AFTER_LIFE) {
            writes.poll();
        }
        writes.add(new Written(++written, after, now));
        unconfirmed = writes.size();
        restUntil = Clock.NEVER;
    }

    Answer sync(List<Key> keys) {
        return sync(new Question(keys, "", 0), Clock.steady() + settings.timeout());
    }

    /** Asks one node after the other. Returns null if none has answered by the deadline, or after an interrupt. */
    Answer sync(Question first, long until) {
        List<String> errors = new ArrayList<>();
        List<Nodes.Node> tour = nodes.tour();
        Question question = first;
        long deadline = until;
        Answer stale = null;
        boolean failed = false;
        for (Nodes.Node node : tour) {
            long began = Clock.steady();
            if (began >= deadline) {
                break;
            }
            long share = node == tour.get(tour.size() - 1) ? deadline : began + (long) ((deadline - began) * SHARE);
            try {
                Answer answer = ask(node, question, share);
                if (answer.fresh() > 0) {
                    node.use();
                    restUntil = Clock.NEVER;
                    report(errors);
                    return answer;
                }
                stale = answer;
                errors.add(node + ": the node is not up to date");
            } catch (IOException error) {
                if (Thread.currentThread().isInterrupted()) { // It has closed the socket of a virtual thread.
                    return null;
                }
                errors.add(node.failure(error));
                failed = true;
                node.disconnect();
            }
            node.leave();
            if (stale != null && !question.keys.isEmpty()
                    && stale.items().stream().noneMatch(item -> item.verdict().kind() == Verdict.Kind.UNKNOWN)) {
                break;
            }
            deadline += Math.min(question.waitFor, Clock.steady() - began); // Waiting does not count.
            question = new Question(question.keys, question.after, 0);
        }
        report(errors.isEmpty() ? List.of("timed out") : errors);
        // A stale node beside silent ones makes each check wait too. Only a call for tokens starts the rest, because
        // the follower's call also fails if the process was frozen and the node is well.
        if (failed && !first.keys.isEmpty() && settings.standIn() == null) {
            restUntil = clock.now() + REST;
        }
        return stale;
    }

    void report(List<String> errors) {
        if (!errors.isEmpty()) {
            lastError = String.join("; ", errors);
            log.warn("nodes", lastError);
        }
    }

    /** Sends the texts of the writes along. Those that do not fit get calls of their own. */
    private Answer ask(Nodes.Node node, Question question, long deadline) throws IOException {
        if (unconfirmed == 0) {
            return exchange(node, question, List.of(), deadline);
        }
        List<Written> left;
        synchronized (this) {
            left = List.copyOf(writes);
        }
        while (fitting(left, Answer.MAX_AFTER - question.after.length()) < left.size()) {
            int count = Math.max(1, fitting(left, Answer.MAX_AFTER));
            if (!exchange(node, new Question(List.of(), "", 0), left.subList(0, count), deadline).holds()) {
                throw new IOException(BEHIND.hint());
            }
            left = left.subList(count, left.size());
        }
        return exchange(node, new Question(question.keys, question.after, 0), left, deadline);
    }

    private static int fitting(List<Written> writes, int characters) {
        int count = 0;
        for (int left = characters; count < writes.size() && writes.get(count).after.length() < left; count++) {
            left -= writes.get(count).after.length() + 1;
        }
        return count;
    }

    private Answer exchange(Nodes.Node node, Question question, List<Written> sentWrites, long deadline)
            throws IOException {
        List<String> after = new ArrayList<>();
        sentWrites.forEach(write -> after.add(write.after));
        after.add(question.after);
        after.removeIf(String::isEmpty);
        Memory asked = memory; // A late answer goes to the memory that has asked.
        String run = asked.run;
        long position = asked.position;
        String body = Answer.question(run, position, question.waitFor, after, question.keys);
        calls.increment();
        long sent = clock.now();
        Response response = node.post("/v1/sync", body, deadline + question.waitFor);
        Answer answer = Answer.read(response, question.keys.size(), run, position);
        boolean behind = !after.isEmpty() && !answer.holds();
        if (take(asked, answer, sent, question.keys, behind, sentWrites)) {
            home = node;
        } else if (node == home) { // A new connection may lead back to the remembered run. Elsewhere it only costs.
            node.disconnect();
        }
        return answer;
    }

    /** Applies an answer, and corrects its verdicts. Reports whether it is of the remembered run. */
    private synchronized boolean take(
            Memory asked, Answer answer, long sent, List<Key> keys, boolean behind, List<Written> sentWrites) {
        long now = clock.now();
        boolean late = now >= sent + answer.fresh();
        Memory target = memoryFor(answer, asked, now);
        boolean own = answer.run().equals(target.run);
        if (own) {
            target.apply(answer, sent);
        }
        for (int i = 0; i < keys.size(); i++) {
            if (answer.verdict(i) == Verdict.ACTIVE && (late || behind)) {
                answer.items().set(i, new Answer.Item(late ? LATE : BEHIND));
            }
            Answer.Item item = answer.items().get(i);
            if (own && item.keep() > 0 && !behind) {
                long end = sent + item.keep();
                target.remember(keys.get(i), new Memory.Entry(item.verdict(), answer.position(), end, item.slots()));
            } else {
                target.forget(keys.get(i));
            }
            if (target != memory) {
                memory.forget(keys.get(i));
            }
        }
        if (own && target == memory && !behind && !sentWrites.isEmpty()) {
            long first = sentWrites.get(0).number;
            writes.removeIf(write -> write.number >= first && write.number < first + sentWrites.size());
            unconfirmed = writes.size();
        }
        if (own && strayed && ++returns == OTHER_RUNS) {
            log.warn("balancer", "several nodes answer at one address, so few verdicts are remembered: keep to one");
        }
        strayed = !own;
        return own;
    }

    /** Begins an empty memory for the answer's run if the remembered run has been silent for too long. */
    private Memory memoryFor(Answer answer, Memory asked, long now) {
        if (answer.run().equals(asked.run) || asked != memory || answer.fresh() == 0) {
            return asked;
        }
        if (asked.run.isEmpty()) {
            asked.run = answer.run();
        } else if (now - asked.heardFresh >= settings.maxLag()) {
            memory = new Memory(settings.memory(), answer.run());
            strayed = false;
        }
        return memory;
    }
}
