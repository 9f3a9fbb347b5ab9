package io.github.revokd;

import static io.github.revokd.FaultsTest.until;
import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNotEquals;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.File;
import java.io.IOException;
import java.net.URI;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicLong;
import java.util.logging.Logger;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.junit.jupiter.params.provider.ValueSource;

/** The rules of leases. A verdict that changes without a slot shows whether a check has asked. */
@Timeout(value = 100, threadMode = Timeout.ThreadMode.SEPARATE_THREAD)
class LeaseTest {
    private static final String TOKEN = "a.b.c";

    private final AtomicLong time = new AtomicLong();
    private final List<Revokd> clients = new ArrayList<>();
    private final CompletableFuture<Void> gate = new CompletableFuture<>();
    private FakeNode first;
    private FakeNode second;

    /** An application that takes a lease, and ends without close. */
    static final class Exits {
        public static void main(String[] args) {
            Revokd revokd = Revokd.builder().url(args[0]).timeout(Duration.ofSeconds(60)).build();
            while (revokd.status().hits() == 0) {
                revokd.allow(TOKEN);
            }
        }
    }

    /** Polls twice, which would get it a lease, and prints its status. */
    static final class Polls {
        public static void main(String[] args) {
            Revokd revokd = Revokd.builder().url(args[0]).timeout(Duration.ofSeconds(60)).build();
            revokd.own.follower.round();
            revokd.own.follower.round();
            System.out.print(revokd.status().lease() + " " + revokd.status().limit().orElse(""));
        }
    }

    @BeforeEach
    void start() throws IOException {
        first = new FakeNode();
        second = new FakeNode();
    }

    @AfterEach
    void stop() {
        gate.complete(null);
        clients.forEach(Revokd::close);
        first.close();
        second.close();
    }

    @Test
    void withoutAFollowerEveryCheckAsksUnlessMaxLagIsStated() {
        Revokd asking = build(settings(first).follow(false));
        Revokd lagging = build(settings(first).follow(false).maxLag(Duration.ofMillis(2500)));
        List.of(asking, lagging).forEach(revokd -> revokd.allow(TOKEN));
        first.verdict = "revoked";
        assertEquals(List.of(Verdict.REVOKED, Verdict.ACTIVE), List.of(asking.check(TOKEN), lagging.check(TOKEN)));
        assertEquals(List.of(), first.polls);
    }

    @Test
    void aCheckWithoutALeaseJoinsNoEarlierCall() {
        Revokd revokd = build(settings(first).follow(false));
        CompletableFuture<Void> asked = new CompletableFuture<>();
        first.onSync = () -> {
            if (asked.complete(null)) {
                gate.join();
            }
        };
        revokd.checkAsync(TOKEN, null);
        asked.join();
        assertEquals(Verdict.ACTIVE, revokd.check(TOKEN));
    }

    @Test
    void aLeaseCountsFromTheSendingOfItsPoll() {
        Revokd revokd = build(settings(first).follow(false));
        revokd.allow(TOKEN);
        first.onSync = () -> time.set(1000);
        poll(revokd);
        first.onSync = () -> { };
        first.says.put("lease_ms", 0);
        poll(revokd);

        first.verdict = "revoked";
        time.set(2499);
        assertEquals(Verdict.ACTIVE, revokd.check(TOKEN));
        time.set(2500);
        assertEquals(Verdict.REVOKED, revokd.check(TOKEN));
    }

    @Test
    void aLeaseEndsByWhicheverClockRunsAhead() {
        AtomicLong wall = new AtomicLong();
        Revokd revokd = settings(first).follow(false).build(new Clock(time::get, wall::get));
        clients.add(revokd);
        for (AtomicLong clock : List.of(wall, time)) {
            first.verdict = "active";
            revokd.allow(TOKEN);
            poll(revokd);
            first.verdict = "revoked";
            assertEquals(Verdict.ACTIVE, revokd.check(TOKEN));
            clock.addAndGet(2500);
            assertEquals(Verdict.REVOKED, revokd.check(TOKEN));
        }
    }

    @Test
    void aShorterGrantDoesNotEndAnEarlierOne() {
        Revokd revokd = build(settings(first).follow(false));
        revokd.allow(TOKEN);
        poll(revokd);
        first.says.put("lease_ms", 100);
        poll(revokd);
        time.set(2499);
        first.verdict = "revoked";
        assertEquals(Verdict.ACTIVE, revokd.check(TOKEN));
    }

    @Test
    void aPollWithoutAGrantHasNoGranter() {
        Revokd revokd = build(settings(first).follow(false));
        revokd.allow(TOKEN);
        first.says.put("lease_ms", 0);
        poll(revokd);
        assertNull(revokd.own.state.lease.granter());
    }

    @ParameterizedTest
    @CsvSource({"'', 2500, 1000", "expired, 1300, 200", "expired, 2500, 600", "sidecar, 750, 100", "late, 0, 250"})
    void aPollWaitsForAThirdOfAShortLeaseSoThatItIsOverdueInTime(String limit, int lease, long wait) {
        Revokd revokd = build(settings(first).follow(false));
        revokd.allow(TOKEN);
        first.says.putAll(Map.of("limit", limit, "lease_ms", lease, "quorum_ms", 2500));
        first.onSync = () -> time.addAndGet(700); // which lease_ms includes
        revokd.own.follower.round();
        revokd.own.follower.round();
        assertEquals(wait, first.waitMillis);
    }

    @ParameterizedTest
    @ValueSource(strings = {"late", ""})
    void aPollThatIsHeldWithoutAGrantIsFollowedAtOnce(String limit) {
        Revokd revokd = build(settings(first).follow(false));
        revokd.allow(TOKEN);
        first.says.putAll(Map.of("limit", limit, "lease_ms", 0));
        first.onSync = () -> Clock.sleep(250);
        assertTrue(revokd.own.follower.round());
    }

    @Test
    void theNodeInUseGetsTheReleaseIfTheGranterIsSilent() {
        Revokd revokd = build(settings(first, second).follow(false));
        revokd.allow(TOKEN);
        poll(revokd);
        revokd.own.state.nodes.tour().get(1).use();
        first.onSync = gate::join;
        revokd.close();
        until(() -> second.released.equals(first.polls));
    }

    @Test
    void aPollThatIsAnsweredInTimeStartsNoSearch() {
        State state = build(settings(first, second).follow(false)).own.state;
        for (int i = 0; i < 5; i++) {
            state.sync(new State.Question(List.of(), "", 600_000, true));
        }
        assertEquals(5, state.calls.sum());
    }

    @Test
    void theGrantOfAnotherRunCoversNothing() {
        Revokd revokd = build(settings(first).follow(false));
        revokd.allow(TOKEN);
        first.says.putAll(Map.of("run", "other", "lease_ms", 2500));
        poll(revokd);
        first.verdict = "revoked";
        assertEquals(Verdict.REVOKED, revokd.check(TOKEN));
    }

    @Test
    void aMoveEndsTheLeaseAtOnce() {
        Revokd revokd = build(settings(first, second).follow(false));
        revokd.allow(TOKEN);
        poll(revokd);
        revokd.own.state.moveTo(revokd.own.state.nodes.tour().get(1));
        second.verdict = "revoked";
        assertEquals(Verdict.REVOKED, revokd.check(TOKEN));
    }

    @Test
    void aPollAfterCloseAsksForNoLease() {
        Revokd revokd = build(settings(first).follow(false));
        revokd.close();
        poll(revokd);
        assertEquals(List.of(), first.polls);
    }

    @Test
    void aRecalledLeaseIsReleasedAndTheNextHasANewId() {
        Revokd revokd = build(settings(first).follow(false));
        revokd.allow(TOKEN);
        poll(revokd);
        first.says.put("recall", true);
        poll(revokd);
        first.verdict = "revoked";
        assertEquals(Verdict.REVOKED, revokd.check(TOKEN));
        awaitRelease(first);

        poll(revokd);
        assertNotEquals(first.polls.get(0), first.polls.get(2));
        assertTrue(first.polls.get(2).matches("[0-9a-f]{16}"));
    }

    @Test
    void aGrantThatFollowsItsReleaseIsReleasedAgain() {
        Revokd revokd = build(settings(first).follow(false));
        revokd.allow(TOKEN);
        first.pollGate = gate;
        CompletableFuture<Void> late = CompletableFuture.runAsync(() -> poll(revokd));
        until(() -> !first.polls.isEmpty());
        revokd.own.state.lease.release();
        gate.complete(null);
        late.join();

        first.verdict = "revoked";
        assertEquals(Verdict.REVOKED, revokd.check(TOKEN));
        until(() -> first.released.size() == 2);
    }

    @Test
    void aProcessThatWasDormantTakesANewId() {
        Revokd revokd = build(settings(first).follow(false));
        poll(revokd);
        time.set(10_001);
        poll(revokd);
        assertNotEquals(first.polls.get(0), first.polls.get(1));
    }

    @Test
    void closeReleasesOnlyItsOwnLeaseAndLaterChecksAsk() {
        Revokd closed = leased(first);
        Revokd open = leased(first);
        closed.close();
        assertEquals(Set.of(first.polls.get(0)), Set.copyOf(first.released));
        first.verdict = "revoked";
        assertEquals(List.of(Verdict.REVOKED, Verdict.ACTIVE), List.of(closed.check(TOKEN), open.check(TOKEN)));
    }

    @Test
    void aJvmThatEndsReleasesItsLease() throws IOException, InterruptedException {
        run(Exits.class, Map.of());
        assertEquals(Set.of(first.polls.get(0)), Set.copyOf(first.released));
    }

    @Test
    void aLambdaFunctionAsksForNoLease() throws IOException, InterruptedException {
        assertEquals("NONE frozen", run(Polls.class, Map.of("AWS_LAMBDA_FUNCTION_NAME", "login")));
        assertEquals(List.of(), first.polls);
    }

    @Test
    void theNameOutlastsTheIdOfALease() {
        Revokd revokd = build(settings(first).follow(false));
        String name = revokd.status().name();
        for (int i = 0; i < 2; i++) {
            poll(revokd);
            assertEquals(name, first.name);
            revokd.own.state.lease.release();
        }
        assertTrue(name.matches("[\\w.-]{1,48}-" + ProcessHandle.current().pid() + "-[0-9a-f]{4}"), name);
    }

    @Test
    void aNameFitsIntoAHeader() {
        String name = Lease.name("a.B-1 \u00e4\r\n" + "x".repeat(60));
        assertTrue(name.startsWith("a.B-1____" + "x".repeat(39) + "-"), name);
    }

    @Test
    void theStatusShowsTheLeaseAndItsLimit() {
        Revokd revokd = build(settings(first).follow(false));
        revokd.allow(TOKEN);
        assertEquals("NONE", lease(revokd));
        assertEquals("FULL", lease(grant(revokd, 2500, "")));
        assertEquals("SHORT expired", lease(grant(revokd, 600, "expired")));
        assertEquals("SHORT expired", lease(grant(revokd, 0, "")));
        time.set(2500);
        assertEquals("NONE", lease(revokd));
        assertEquals("NONE a-later-word", lease(grant(revokd, 0, "a-later-word")));
        assertEquals("FULL", lease(grant(revokd, 2500, "")));
        revokd.close();
        assertEquals("NONE", lease(revokd));
    }

    @ParameterizedTest
    @CsvSource({"expired, NONE", "late, NONE", "sidecar, NONE sidecar"})
    void aNodeWithoutALeaseOfItsOwnWithholdsNone(String limit, String status) {
        Revokd revokd = build(settings(first).follow(false));
        revokd.allow(TOKEN);
        first.says.putAll(Map.of("lease_ms", 0, "limit", limit));
        poll(revokd);
        assertEquals(status, lease(revokd));
    }

    @Test
    void theLogHasLastingChangesOfTheLeaseButNoFlapping() {
        Revokd revokd = build(settings(first).follow(false));
        revokd.allow(TOKEN);
        String name = revokd.status().name();
        List<String> lines = new CopyOnWriteArrayList<>();
        Logger logger = Logger.getLogger("revokd");
        logger.setFilter(line -> !line.getMessage().startsWith(name)
                || !lines.add(line.getLevel() + line.getMessage().substring(name.length()).split(",")[0]));
        try {
            grant(revokd, 0, "new");
            grant(revokd, 2500, "");
            for (int i = 0; i < 5; i++) {
                grant(revokd, 600, "late");
                grant(revokd, 0, "late");
                grant(revokd, 2500, "");
            }
            until(() -> lines.size() >= 2);
            for (int i = 0; i < 2; i++) {
                time.addAndGet(60_000);
                grant(revokd, 2500, "");
            }
            until(() -> lines.size() >= 3);
        } finally {
            logger.setFilter(null);
        }
        assertEquals(
                List.of("INFO has a full lease again", "INFO has a short lease (late)", "WARNING gets no lease (late)"),
                lines.stream().sorted().toList());
    }

    @Test
    void anIdleFollowerReleasesItsLease() {
        Revokd revokd = leased(first);
        time.set(60_000);
        until(() -> !revokd.status().following() && first.released.containsAll(first.polls));
    }

    @Test
    void aCallbackThatWritesDoesNotHoldUpTheFollower() {
        Revokd revokd = leased(first);
        first.writeGate = gate;
        first.verdict = "revoked";
        revokd.onRevoked("a.watched.c", () -> revokd.revokeUser("ann"));
        until(() -> first.writes.size() == 1);
        int polls = first.polls.size();
        until(() -> first.polls.size() > polls + 1);
    }

    @Test
    void aWriteAtAnotherNodeMovesTheLease() {
        Revokd revokd = leased(first, second);
        first.confirms = false;
        revokd.revokeUser("ann");
        awaitRelease(first);
        awaitLease(revokd, second);
    }

    /** Otherwise this poll would outlast the test. */
    @Test
    void aMoveEndsAPollThatIsHeld() {
        State state = build(settings(first, second).follow(false)).own.state;
        first.pollGate = gate;
        CompletableFuture<Answer> answer =
                CompletableFuture.supplyAsync(() -> state.sync(new State.Question(List.of(), "", 600_000, true)));
        until(() -> !first.polls.isEmpty());
        state.moveTo(state.nodes.tour().get(1));
        assertEquals(second.address(), answer.join().run());
    }

    @Test
    void anOverduePollMovesTheLease() {
        Revokd revokd = leased(first, second);
        first.pollGate = gate;
        awaitRelease(first);
        awaitLease(revokd, second);
    }

    @Test
    void aPollWithoutQuorumMovesTheLease() {
        Revokd revokd = leased(first, second);
        first.says.put("no_quorum", true);
        awaitRelease(first);
        awaitLease(revokd, second);
    }

    @Test
    void aNodeThatIsGoneHasItsLeaseReleasedAtAnother() {
        Revokd revokd = leased(first, second);
        first.close();
        until(() -> second.released.contains(first.polls.get(0)));
        awaitLease(revokd, second);
    }

    @Test
    void anotherRunAtTheGrantersAddressGetsAFewPollsBeforeTheRelease() {
        leased(first);
        first.pollGate = gate;
        int before = first.polls.size();
        until(() -> first.polls.size() > before);
        first.says.put("run", "other");
        gate.complete(null);
        awaitRelease(first);
        assertTrue(first.polls.lastIndexOf(first.polls.get(0)) >= before + 3, first.polls.toString());
    }

    @Test
    void aWithheldLeaseIsEarnedBackAtOneNodeBehindABalancer() {
        Revokd revokd = build(settings(first).follow(false));
        revokd.allow(TOKEN);
        grant(revokd, 0, "late");
        first.says.put("run", "other");
        assertTrue(revokd.own.follower.round(), "the next poll follows at once");
    }

    @Test
    void aCheckWithoutQuorumAsksTheOtherAddresses() {
        Revokd revokd = build(settings(first, second).follow(false));
        first.says.put("no_quorum", true);
        second.verdict = "revoked";
        assertEquals(Verdict.REVOKED, revokd.check(TOKEN));
    }

    @ParameterizedTest
    @ValueSource(strings = {"no_quorum", "stale"})
    void aFailedCheckAsksAgainIfAnotherCallHasReachedAQuorumMeanwhile(String failure) {
        Revokd revokd = build(settings(first, second).follow(false));
        revokd.allow(TOKEN);
        Map<String, Object> fault = failure.equals("stale") ? Map.of("fresh_ms", 0) : Map.of("no_quorum", true);
        List.of(first, second).forEach(node -> node.says.putAll(fault));
        second.onSync = () -> {
            second.onSync = () -> { };
            first.says.clear();
            first.verdict = "revoked";
            assertEquals(Verdict.REVOKED, revokd.check("a.other.c"));
        };
        assertEquals(Verdict.REVOKED, revokd.check(TOKEN));
    }

    @Test
    void withoutAnyQuorumChecksAskOneNodeUntilAProbeFindsOne() {
        Revokd revokd = build(settings(first, second).follow(false));
        List.of(first, second).forEach(node -> node.says.put("no_quorum", true));
        revokd.allow(TOKEN);
        revokd.allow(TOKEN);
        assertEquals(List.of(2, 1), List.of(first.judged.get(), second.judged.get()));

        second.says.clear();
        second.verdict = "revoked";
        time.set(500);
        until(() -> revokd.check(TOKEN) == Verdict.REVOKED);
    }

    @Test
    void aCheckAfterAPauseDoesNotRelyOnAnEarlierSearch() {
        Revokd revokd = build(settings(first, second).follow(false));
        List.of(first, second).forEach(node -> node.says.put("no_quorum", true));
        revokd.allow(TOKEN);
        second.says.clear();
        second.verdict = "revoked";
        time.set(2500);
        assertEquals(Verdict.REVOKED, revokd.check(TOKEN));
    }

    @ParameterizedTest
    @CsvSource({
        "600, nothing, false", "0, nothing, false", "600, move, false", "600, other run, false",
        "600, no quorum, false", "600, recall, true", "0, no limit, true", "600, full lease, true"})
    void afterALimitEvidenceCountsOnceAFullLeaseWouldHaveEnded(int lease, String event, boolean atOnce) {
        Revokd revokd = build(settings(first, second).follow(false));
        State state = revokd.own.state;
        revokd.allow(TOKEN);
        first.onSync = () -> time.set(100);
        grant(revokd, lease, "expired");
        first.says.clear();
        second.close();
        // The answer to a release or a probe would end the evidence at some moment.
        first.onSync = event.equals("move") ? gate::join : () -> first.onSync = gate::join;
        switch (event) {
            case "move" -> state.moveTo(state.nodes.tour().get(1));
            case "other run" -> first.says.put("run", "other");
            case "no quorum" -> first.says.putAll(Map.of("no_quorum", true, "limit", "expired"));
            case "no limit" -> first.says.put("lease_ms", 0);
            case "recall" -> first.says.putAll(Map.of("recall", true, "limit", "expired", "quorum_ms", 2500));
            case "full lease" -> first.says.put("lease_ms", 2500);
            default -> { }
        }
        if (!first.says.isEmpty()) {
            poll(revokd);
        }

        time.set(2499);
        EvidenceTest.failAll(state);
        assertEquals(atOnce, state.evidence.holds());
        time.set(2500);
        assertTrue(state.evidence.holds());
    }

    @Test
    void onlyACheckWithDefaultSettingsWaitsUntilAFullLeaseWouldHaveEnded() {
        Revokd patient = build(Revokd.builder().url(FaultsTest.url(first)).follow(false));
        Revokd hasty = build(settings(first).follow(false).timeout(Duration.ofSeconds(2)));
        first.says.putAll(Map.of("lease_ms", 600, "limit", "expired", "quorum_ms", 25_000));
        for (Revokd revokd : List.of(patient, hasty)) {
            until(() -> revokd.check(TOKEN) == Verdict.ACTIVE);
            poll(revokd);
        }
        first.close();
        time.set(600);

        long calls = patient.own.state.calls.sum();
        CompletableFuture<Verdict> waiting = patient.checkAsync(TOKEN, null);
        assertEquals(Verdict.Kind.UNKNOWN, hasty.check(TOKEN).kind());
        until(() -> patient.own.state.calls.sum() > calls + 8); // which takes longer than its timeout and overtime
        assertFalse(waiting.isDone());
        time.set(25_000);
        assertEquals(Verdict.ACTIVE, waiting.join());
    }

    @Test
    void theCacheOutlivesNodesThatFailOneByOne() {
        Revokd revokd = build(settings(first, second).follow(false));
        revokd.allow(TOKEN);
        first.close();
        revokd.allow(TOKEN);
        second.close();
        time.set(29_000);
        assertEquals(Verdict.ACTIVE, revokd.check(TOKEN));
    }

    @Test
    void theFormerCacheServesAnOutageButForWhatTheProcessHasLearned() {
        Revokd revokd = build(settings(first, second).follow(false));
        List.of(TOKEN, "a.revoked.c").forEach(revokd::allow);
        first.lagging = true; // as a node that stops
        second.says.put("answers", List.of(Map.of("verdict", "revoked")));
        assertEquals(Verdict.REVOKED, revokd.check("a.revoked.c"));
        List.of(first, second).forEach(FakeNode::close);
        assertEquals(Verdict.ACTIVE, revokd.check(TOKEN));
        assertEquals(Verdict.Kind.UNKNOWN, revokd.check("a.revoked.c").kind());
    }

    @ParameterizedTest
    @ValueSource(booleans = {true, false})
    void theFormerCacheEndsWithAWriteOrWhenTheNewNodeHasLasted(boolean writes) {
        Revokd revokd = build(settings(first, second).follow(false));
        revokd.allow(TOKEN);
        first.close();
        revokd.allow("a.other.c");
        if (writes) {
            revokd.revokeUser("ann");
        } else {
            time.set(2500);
        }
        revokd.allow("a.other.c");
        second.close();
        assertEquals(Verdict.Kind.UNKNOWN, revokd.check(TOKEN).kind());
    }

    @Test
    void aWriteOutlastsALeaseDespiteAShortTimeout() {
        Revokd revokd = build(settings(first, second).follow(false).timeout(Duration.ofMillis(10)));
        first.writeGate = gate.completeOnTimeout(null, 500, TimeUnit.MILLISECONDS); // five times its usual time
        revokd.revokeUser("ann");
        assertEquals(List.of(1, 0), List.of(first.writes.size(), second.writes.size()));
    }

    @Test
    void eachAddressGetsAFairAttemptBeforeTheCacheCounts() {
        Url url = Url.parse(FaultsTest.url(first, second), null);
        // The default timeout, and overtime for a busy machine.
        Settings settings = new Settings(url, null, 2500, true, 0, 1 << 20, 1000, 60_000, 0, false, Filter.Mode.OFF,
                new Clock(time::get, time::get), null);
        State state = new State(settings, lost -> { });
        first.onSync = gate::join;
        second.onCheck = () -> { // Its share of what the first leaves is too short.
            second.onCheck = () -> { };
            gate.join();
        };
        second.verdict = "revoked";
        assertEquals(Verdict.REVOKED, state.sync(List.of(Key.ofToken(TOKEN))).verdict(0));
    }

    @Test
    void theFirstCallToABalancerLooksForAQuorum() {
        first.says.putAll(Map.of("cluster", true, "no_quorum", true));
        first.onSync = () -> {
            if (first.judged.get() > 0) {
                first.says.remove("no_quorum");
                first.verdict = "revoked";
            }
        };
        assertEquals(Verdict.REVOKED, build(settings(first).follow(false)).check(TOKEN));
    }

    @ParameterizedTest
    @ValueSource(booleans = {true, false})
    void onlyRunsThatAlternateAtOneAddressBetrayABalancer(boolean balanced) {
        Revokd revokd = build(settings(first, second).follow(false).maxLag(Duration.ofMillis(2500)));
        List<Nodes.Node> nodes = revokd.own.state.nodes.tour();
        List<String> lines = new ArrayList<>();
        Logger logger = Logger.getLogger("revokd");
        logger.setFilter(line -> !lines.add(line.getMessage()));
        try {
            for (int i = 0; i < 50; i++) {
                first.says.put("run", balanced && i % 2 == 1 ? "other" : "r");
                nodes.get(balanced ? 0 : i % 2).use();
                revokd.allow("a." + i + ".c");
            }
        } finally {
            logger.setFilter(null);
        }
        assertEquals(balanced, lines.toString().contains("several nodes answer at one address"));
    }

    @Test
    void aRecentVerdictServesBesideANodeThatIsNotReady() {
        Revokd revokd = build(settings(first).follow(false));
        revokd.allow(TOKEN);
        first.says.putAll(Map.of("run", "restarted", "fresh_ms", 0));
        assertEquals(Verdict.ACTIVE, revokd.check(TOKEN));
        time.set(2501);
        assertEquals("stale", revokd.check(TOKEN).cause());
    }

    @Test
    void aNodeHasTheTimeToWaitOutALeaseIfTheCallHasIt() {
        Deadline usual = Deadline.in(10_000);
        assertEquals(3500, Attempts.outlastLease(usual.share(0.3), usual).left());
        assertEquals(5000, Attempts.outlastLease(usual.share(0.5), usual).left());
        Deadline brief = Deadline.in(1000);
        assertEquals(300, Attempts.outlastLease(brief.share(0.3), brief).left());
    }

    private Revokd.Builder settings(FakeNode... nodes) {
        return Revokd.builder().url(FaultsTest.url(nodes)).timeout(Duration.ofSeconds(300));
    }

    private Revokd build(Revokd.Builder settings) {
        Revokd revokd = settings.build(new Clock(time::get, time::get));
        clients.add(revokd);
        return revokd;
    }

    /** Returns a client whose follower holds a lease of the first of these nodes, with a cached token. */
    private Revokd leased(FakeNode... nodes) {
        Revokd revokd = build(settings(nodes));
        revokd.allow(TOKEN);
        awaitLease(revokd, nodes[0]);
        return revokd;
    }

    /** Lets the first node answer one poll in this way. */
    private Revokd grant(Revokd revokd, int millis, String limit) {
        first.says.putAll(Map.of("lease_ms", millis, "limit", limit, "quorum_ms", 2500));
        poll(revokd);
        return revokd;
    }

    private static String lease(Revokd revokd) {
        return revokd.status().lease() + revokd.status().limit().map(limit -> " " + limit).orElse("");
    }

    /** Runs a program in a JVM of its own beside the first node, and returns its output. */
    private String run(Class<?> program, Map<String, String> variables) throws IOException, InterruptedException {
        String java = Path.of(System.getProperty("java.home"), "bin", "java").toString();
        String path = origin(Revokd.class) + File.pathSeparator + origin(program);
        ProcessBuilder builder = new ProcessBuilder(java, "-cp", path, program.getName(), FaultsTest.url(first));
        builder.environment().putAll(variables);
        Process process = builder.start();
        try {
            assertTrue(process.waitFor(60, TimeUnit.SECONDS));
            assertEquals(0, process.exitValue(), new String(process.getErrorStream().readAllBytes(), UTF_8));
            return new String(process.getInputStream().readAllBytes(), UTF_8);
        } finally {
            process.destroyForcibly();
        }
    }

    private static Path origin(Class<?> type) {
        return Path.of(URI.create(type.getProtectionDomain().getCodeSource().getLocation().toString()));
    }

    /** Does the follower's work once. */
    private static void poll(Revokd revokd) {
        revokd.own.state.sync(new State.Question(List.of(), "", 1000, true));
    }

    private static void awaitLease(Revokd revokd, FakeNode node) {
        until(() -> String.valueOf(revokd.own.state.lease.granter()).equals(node.address()));
    }

    private static void awaitRelease(FakeNode node) {
        until(() -> node.released.contains(node.polls.get(0)));
    }
}
