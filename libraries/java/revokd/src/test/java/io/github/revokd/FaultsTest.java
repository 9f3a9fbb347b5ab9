package io.github.revokd;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.net.SocketTimeoutException;
import java.time.Duration;
import java.util.HashSet;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicLong;
import java.util.function.BooleanSupplier;
import java.util.stream.Collectors;
import java.util.stream.IntStream;
import java.util.stream.Stream;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

/** Partitions, stalls, lost writes and the lifecycle, as far as the conformance scripts do not reach. */
@Timeout(value = 300, threadMode = Timeout.ThreadMode.SEPARATE_THREAD)
class FaultsTest {
    private final AtomicLong time = new AtomicLong();
    private final Clock clock = new Clock(time::get, time::get);
    private FakeNode first;
    private FakeNode second;

    @BeforeEach
    void start() throws IOException {
        first = new FakeNode();
        second = new FakeNode();
    }

    @AfterEach
    void stop() {
        first.close();
        second.close();
    }

    @Test
    void aStallUsesUpOneSliceOfATimeout() throws IOException {
        AtomicInteger slices = new AtomicInteger();
        assertEquals(7, Deadline.in(40).await(millis -> {
            if (slices.incrementAndGet() == 1) {
                Clock.sleep(80);
                throw new SocketTimeoutException();
            }
            return 7;
        }));
    }

    @Test
    void theTimeForWhichAPollIsHeldIsOneSlice() throws IOException {
        assertEquals(100, Deadline.in(2000).await(millis -> millis));
        assertEquals(1100, Deadline.in(2000).heldFor(1000).await(millis -> millis));
        assertEquals(1020, Deadline.in(1040).heldFor(1000).await(millis -> millis));
    }

    @Test
    void aStallOutsideAWaitDoesNotCount() {
        Deadline deadline = Deadline.in(10);
        Clock.sleep(20);
        assertEquals(10, deadline.left());
        assertThrows(SocketTimeoutException.class, () -> deadline.share(0.5).await(millis -> {
            Clock.sleep(millis + 1);
            throw new SocketTimeoutException();
        }));
        assertEquals(5, deadline.left());
    }

    @Test
    void anAnswerThatAStallHasMadeStaleIsAskedForAgain() {
        first.onSync = () -> time.compareAndSet(0, 31_000);
        assertEquals(Verdict.ACTIVE, client(first, second).check("a.b.c"));
        assertEquals(List.of(2, 0), List.of(first.judged.get(), second.judged.get()));
    }

    @Test
    void aConnectionThatEndsDuringAStallIsNoFailure() {
        first.onSync = () -> {
            first.onSync = () -> { };
            throw new IllegalStateException("cut");
        };
        CompletableFuture<Void> stall = new CompletableFuture<>();
        Clock stalling = new Clock(time::get, () -> { // A call reads the clock just before it sends.
            Clock.sleep(time.get() == 1 && stall.complete(null) ? 600 : 0);
            return time.get();
        });
        State state = new State(settings(stalling, first, second), write -> { });
        time.set(1);
        assertEquals(Verdict.ACTIVE, state.sync(List.of(Key.ofToken("a.b.c"))).verdict(0));
        assertEquals(List.of(1, 0), List.of(first.judged.get(), second.judged.get()));
    }

    @Test
    void aWriteThatNoNodeConfirmsStaysPending() {
        first.confirms = false;
        Revokd revokd = client(first);
        revokd.allow("a.b.c");
        assertThrows(RevokdException.Unavailable.class, () -> revokd.revokeUser("ann"));
        assertEquals(1, revokd.status().pendingWrites());
        first.held.clear();
        assertEquals("after", revokd.check("a.b.c").cause());
    }

    @Test
    void aSlowAnswerOfTheOldNodeDoesNotUndoAMove() {
        CompletableFuture<Void> asked = new CompletableFuture<>();
        CompletableFuture<Void> gate = new CompletableFuture<>();
        first.onSync = () -> {
            asked.complete(null);
            gate.join();
        };
        first.confirms = false;
        Revokd revokd = client(first, second);
        CompletableFuture<Void> slow = revokd.allowAsync("a.b.c");
        asked.join();
        revokd.revokeUser("ann");
        gate.complete(null);
        slow.join();
        revokd.allow("a.b.c");
        revokd.allow("a.b.c");
        assertEquals(List.of(1, 1), List.of(first.judged.get(), second.judged.get()));
    }

    @Test
    void lostWritesThatDoNotFitIntoOneCallAreRepeated() {
        first.keeps = false;
        Revokd revokd = client(first);
        IntStream.range(0, 14).forEach(i -> revokd.revokeUser("user" + i));
        Set<String> lost = Set.copyOf(first.writes);
        assertEquals(Verdict.Kind.UNKNOWN, restore(revokd).kind());
        until(() -> revokd.check("a.b.c") == Verdict.ACTIVE);
        assertEquals(List.of(lost, 14), List.of(Set.copyOf(first.writes), first.writes.size()));
        assertEquals(0, revokd.status().lostWrites());
    }

    @Test
    void aLostReuseRevokesTheSessionAgain() {
        first.keeps = false;
        Revokd revokd = client(first);
        assertThrows(RevokdException.Reused.class, () -> revokd.rotate("a.b.c"));
        assertThrows(RevokdException.Reused.class,
                () -> revokd.rotateClaims(Map.of("sid", "s"), null, Duration.ofSeconds(300)));
        restore(revokd);
        until(() -> revokd.check("a.b.c") == Verdict.ACTIVE);
        assertEquals(List.of(Map.of("token", "a.b.c", "scope", "SCOPE_SESSION")),
                first.writes.stream().map(write -> Json.object(write.replace("Revoke ", ""))).toList());
        assertEquals(1, revokd.status().lostWrites());
    }

    @Test
    void anUnblockSparesOnlyItsOwnBlockTheRepeat() {
        first.keeps = false;
        Revokd revokd = client(first);
        revokd.blockUser("ann");
        revokd.blockUser("bob");
        revokd.unblockUser("ann");
        revokd.unblockUser("eve");
        revokd.blockUser("eve");
        restore(revokd);
        until(() -> revokd.check("a.b.c") == Verdict.ACTIVE);
        assertEquals(Set.of("Block {\"who\":{\"user\":\"bob\"}}", "Block {\"who\":{\"user\":\"eve\"}}"),
                Set.copyOf(first.writes));
    }

    @Test
    void anUnblockWaitsForTheRepeatOfItsBlock() {
        first.keeps = false;
        Revokd revokd = client(first);
        revokd.blockUser("ann");
        first.writeGate = new CompletableFuture<>();
        restore(revokd);
        until(() -> first.writes.size() == 1);
        Thread unblock = waiting(() -> revokd.unblockUser("ann"));
        assertEquals(1, first.writes.size());
        first.writeGate.complete(null);
        until(() -> !unblock.isAlive());
        assertEquals(2, first.writes.size());
    }

    @Test
    void processesSpreadOverTheHealthyNodes() throws IOException {
        try (FakeNode behind = new FakeNode()) {
            behind.lagging = true;
            Set<String> chosen = new HashSet<>();
            until(() -> {
                State state = state(behind, first, second);
                new Survey(state).run();
                chosen.add(state.nodes.current().toString());
                return chosen.containsAll(Set.of(first.address(), second.address()));
            });
            assertFalse(chosen.contains(behind.address()));
        }
    }

    @Test
    void aSurveyIsDueAfterTenToTwentySecondsAndItsNodeCountsAtOnce() {
        State state = state(first, second);
        Key key = Key.ofToken("a.b.c");
        state.sync(List.of(key));
        first.fresh = 0;
        Survey survey = new Survey(state);
        survey.tick(0);
        survey.tick(9_999);
        assertEquals(1, state.calls.sum());
        survey.tick(20_000);
        until(() -> state.nodes.current().toString().equals(second.address()));
        state.sync(List.of(key));
        assertEquals(second.address(), state.memory.run);
    }

    @Test
    void aFarNodeIsNotChosen() {
        Map<String, Long> trips = new LinkedHashMap<>();
        trips.put("far", 7_100_000L);
        trips.put("near", 6_900_000L);
        trips.put("nearest", 1_000_000L);
        assertEquals("near", Survey.nearest(trips));
    }

    @Test
    void readyWaitsForAFreshAnswer() {
        first.fresh = 0;
        Revokd revokd = client(first);
        String message =
                assertThrows(RevokdException.Unavailable.class, () -> revokd.ready(Duration.ZERO)).getMessage();
        assertEquals("no node is ready: " + first.address() + ": the node is not up to date", message);
        assertEquals(1, revokd.status().calls());
        assertThrows(RevokdException.Unavailable.class, () -> revokd.ready(Duration.ofMillis(50)));
        CompletableFuture<Void> ready = revokd.readyAsync(Duration.ofMinutes(4));
        until(() -> revokd.status().calls() > 3);
        assertFalse(ready.isDone());
        first.fresh = 30_000;
        ready.join();
    }

    @Test
    void closeWaitsForWritesThatRunOrWaitForAThread() {
        first.writeGate = new CompletableFuture<>();
        Revokd revokd = client(first);
        List<CompletableFuture<Receipt>> logouts =
                IntStream.range(0, 70).mapToObj(i -> revokd.logoutUserAsync("user" + i)).toList();
        logouts.get(69).cancel(true);
        Thread closing = waiting(revokd::close);
        first.writeGate.complete(null);
        until(() -> !closing.isAlive());
        assertEquals(70, first.held.size());
    }

    /** Returns the first verdict after the writes so far count as lost. */
    private Verdict restore(Revokd revokd) {
        first.keeps = true;
        first.writes.clear();
        time.addAndGet(5000);
        return revokd.check("a.b.c");
    }

    private Revokd client(FakeNode... nodes) {
        return Revokd.builder().url(url(nodes)).follow(false).maxLag(Duration.ofMillis(2500))
                .timeout(Duration.ofSeconds(120)).build(clock);
    }

    private State state(FakeNode... nodes) {
        return new State(settings(clock, nodes), write -> { });
    }

    private static Settings settings(Clock clock, FakeNode... nodes) {
        return new Settings(Url.parse(url(nodes), null), null, 2500, false, 0, 1 << 20, 120_000, 0, 0, false,
                Filter.Mode.OFF, clock, null);
    }

    static String url(FakeNode... nodes) {
        return Stream.of(nodes).map(FakeNode::address).collect(Collectors.joining(",", "http://", ""));
    }

    /** Starts a call that must wait for another thread, and returns when it does. */
    private static Thread waiting(Runnable call) {
        Thread thread = Threads.daemon(call, "caller");
        thread.start();
        until(() -> thread.getState() == Thread.State.WAITING || !thread.isAlive());
        assertTrue(thread.isAlive());
        return thread;
    }

    /** The timeout of the test ends a wait that is in vain. */
    static void until(BooleanSupplier condition) {
        while (!condition.getAsBoolean()) {
            assertFalse(Thread.currentThread().isInterrupted());
            Clock.sleep(5);
        }
    }
}
