package io.github.revokd;

import static java.util.concurrent.CompletableFuture.completedFuture;

import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Executor;
import java.util.concurrent.TimeUnit;

/** The checks that the memory cannot answer. None blocks but in its pilot. */
final class Checks {
    private static final int MAX_FLYING = 8; // Further checks gather, and share a call.
    private static final int MAX_PASSENGER = 4 << 10; // A shared call stays below 1 MiB if JSON doubles each character.
    private static final long BOARDING = 20; // milliseconds for which they gather at most
    private static final long READY_PAUSE = 100;
    private static final Verdict INTERRUPTED = Verdict.unanswered("the thread was interrupted", false);
    private static final Verdict BAD_AFTER =
            Verdict.unknown("after", "Revokd-After has at most " + Answer.MAX_AFTER + " characters, all of them ASCII");

    private final State state;
    private final Follower follower;
    private final Clock clock;
    private final Executor pool;
    private final Map<Key, Flight> flights = new HashMap<>();
    private final List<Flight> flying = new ArrayList<>();
    private Flight boarding;

    /** A call. Its answer is null if there was none. */
    private static final class Flight {
        final List<Key> keys = new ArrayList<>();
        final CompletableFuture<Answer> answer = new CompletableFuture<>();
        volatile boolean interrupted;
    }

    Checks(State state, Follower follower, Executor pool) {
        this.state = state;
        this.follower = follower;
        this.pool = pool;
        clock = state.settings.clock();
    }

    /** Is attempt, but may wait while an outage is young. No thread is occupied meanwhile. */
    CompletableFuture<Verdict> check(Key key, String after, boolean blocks, boolean waits) {
        Unchecked.noteCheck();
        long end = Clock.steady() + state.settings.patience();
        CompletableFuture<Verdict> first = attempt(key, after, blocks ? Runnable::run : pool);
        // Asking Netty takes reflection, so a check that has its verdict leaves that out.
        if (!waits || blocks && !Threads.join(first).ofOutage() || blocks && Threads.onEventLoop()) {
            return first;
        }
        return first.thenCompose(verdict -> retry(key, after, verdict, end, Outage.MAX_RETRIES));
    }

    /** Begins a check. If it needs a call of its own, the pilot makes it. */
    private CompletableFuture<Verdict> attempt(Key key, String after, Executor pilot) {
        Verdict unfit = key.unfit();
        if (unfit != null) {
            return completedFuture(logged(unfit));
        }
        if (after.isEmpty()) {
            return ask(key, pilot).thenApply(this::logged);
        }
        return CompletableFuture.supplyAsync(() -> logged(askAfter(key, after)), pilot);
    }

    /** Asks until a node has given a fresh answer. Without patience it makes one try of the usual length. */
    void ready(long patience) {
        long timeout = state.settings.timeout();
        Deadline deadline = Deadline.in(patience);
        do {
            Deadline once = deadline.within(patience == 0 ? timeout : Math.min(timeout, deadline.left()));
            Answer answer = Tour.run(state, new State.Question(List.of(), ""), once);
            if (answer != null && answer.serves()) {
                return;
            }
            if (state.settings.standIn() != null) {
                break;
            }
            deadline.sleep(READY_PAUSE);
        } while (deadline.left() > READY_PAUSE && !Thread.currentThread().isInterrupted());
        throw new RevokdException.Unavailable("no node is ready: " + unanswered().hint(), state.outage.permanent);
    }

    Verdict logged(Verdict verdict) {
        // The failure of the nodes is logged already.
        if (verdict.kind() == Verdict.Kind.UNKNOWN && !verdict.cause().equals("unanswered")) {
            state.log.warn(verdict.cause(), verdict.whyUnknown());
        }
        return verdict;
    }

    private CompletableFuture<Verdict> retry(Key key, String after, Verdict verdict, long end, int retries) {
        if (!verdict.ofOutage() || verdict == INTERRUPTED || retries == 0) {
            return completedFuture(verdict);
        }
        CompletableFuture<Boolean> over = state.outage.over(end - Clock.steady());
        // What follows a wait must not run in the JDK's only timer thread, or in the call that has ended the outage.
        return over.thenComposeAsync(again -> {
            if (!again) {
                return completedFuture(state.outage.permanent ? unanswered() : verdict);
            }
            state.restUntil = Clock.NEVER;
            CompletableFuture<Verdict> attempt = attempt(key, after, pool);
            // Only a timeout that was set cuts an attempt short. After a restart, all connect at once, which is slow.
            if (state.settings.patience() == state.settings.timeout()) {
                attempt.completeOnTimeout(verdict, end - Clock.steady(), TimeUnit.MILLISECONDS);
            }
            return attempt.thenComposeAsync(next -> retry(key, after, next, end, retries - 1), pool);
        }, over.isDone() ? Runnable::run : pool);
    }

    private Verdict askAfter(Key key, String after) {
        if (after.length() > Answer.MAX_AFTER || after.chars().anyMatch(c -> c > '~')) {
            return BAD_AFTER;
        }
        Answer answer = resting() ? null : state.sync(new State.Question(List.of(key), after));
        return answer == null ? unanswered() : vouched(answer, 0);
    }

    private CompletableFuture<Verdict> ask(Key key, Executor pilot) {
        // While the follower waits for silent nodes, a check would only wait beside it.
        Verdict cached = follower.following() && state.evidence.isSilence() ? state.recallUnanswered(key) : null;
        if (cached != null) {
            return completedFuture(cached);
        }

        Flight earlier;
        synchronized (this) {
            earlier = flights.get(key) == boarding ? null : flights.get(key);
        }
        Settings settings = state.settings;
        boolean cacheCounts = settings.leased() ? state.isCurrent(state.memory, clock.now()) : settings.maxLag() > 0;
        if (earlier == null || !cacheCounts) {
            return board(key, pilot);
        }
        // That call was sent before this check began. So its answer counts only by way of the memory.
        return earlier.answer.thenCompose(ignored -> {
            Verdict verdict = state.recall(key, clock.now(), Memory.Use.VERDICTS);
            return verdict == null ? board(key, pool) : completedFuture(verdict);
        });
    }

    private CompletableFuture<Verdict> board(Key key, Executor pilot) {
        if (resting()) {
            return completedFuture(withoutNodes(key));
        }
        Flight flight;
        Flight ahead = null;
        int seat;
        synchronized (this) {
            if (boarding != null && boarding.keys.size() < Answer.MAX_TOKENS && key.length() <= MAX_PASSENGER) {
                flight = boarding;
            } else if (flying.size() < MAX_FLYING) {
                flight = new Flight();
                flying.add(flight);
            } else {
                flight = new Flight();
                ahead = flying.get(flying.size() - 1);
                boarding = flight;
            }
            seat = flight.keys.size();
            flight.keys.add(key);
            flights.put(key, flight);
        }
        if (seat == 0) {
            Flight waitFor = ahead;
            pilot.execute(() -> fly(flight, waitFor));
        }
        return flight.answer.thenCompose(answer -> {
            if (answer != null) {
                return completedFuture(verdict(key, answer, seat));
            }
            // The pilot may have been interrupted, which says nothing about the nodes.
            return seat > 0 && flight.interrupted ? board(key, pool) : completedFuture(withoutNodes(key));
        });
    }

    /** A node that is not up to date must not refuse a token only because the lease has ended with the outage. */
    private Verdict verdict(Key key, Answer answer, int seat) {
        boolean inOutage = answer.withholds(seat) && state.evidence.holds();
        Verdict cached = inOutage ? state.recallRecent(key, clock.now(), Memory.Use.UNANSWERED) : null;
        return cached == null ? vouched(answer, seat) : cached;
    }

    /** A node without a quorum may lack a write. Another may have it, and only not have had the time to answer. */
    private Verdict vouched(Answer answer, int seat) {
        boolean doubtful = answer.noQuorum() && answer.verdict(seat) == Verdict.ACTIVE;
        return doubtful && !state.evidence.holds() ? unanswered() : answer.verdict(seat);
    }

    private void fly(Flight flight, Flight ahead) {
        Answer answer = null;
        Throwable failure = null;
        try {
            if (ahead != null) {
                ahead.answer.copy().completeOnTimeout(null, BOARDING, TimeUnit.MILLISECONDS).join();
                synchronized (this) {
                    boarding = boarding == flight ? null : boarding;
                    flying.add(flight);
                }
            }
            answer = state.sync(new State.Question(flight.keys, ""));
            flight.interrupted = Thread.currentThread().isInterrupted();
        } catch (RuntimeException | Error error) {
            failure = error;
        }
        synchronized (this) {
            boarding = boarding == flight ? null : boarding;
            flying.remove(flight);
            flight.keys.forEach(key -> flights.remove(key, flight));
        }
        if (failure == null) {
            flight.answer.complete(answer);
        } else {
            flight.answer.completeExceptionally(failure);
        }
    }

    private boolean resting() {
        return clock.now() < state.restUntil && state.evidence.holds();
    }

    private Verdict withoutNodes(Key key) {
        Verdict verdict = state.recallUnanswered(key);
        if (verdict != null) {
            return verdict;
        }
        return Thread.currentThread().isInterrupted() ? INTERRUPTED : unanswered();
    }

    private Verdict unanswered() {
        return Verdict.unanswered(state.lastError == null ? "timed out" : state.lastError, state.outage.permanent);
    }
}
