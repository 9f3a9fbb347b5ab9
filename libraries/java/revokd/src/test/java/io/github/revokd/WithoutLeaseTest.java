package io.github.revokd;

import static io.github.revokd.FaultsTest.until;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicLong;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import reactor.core.scheduler.Scheduler;
import reactor.core.scheduler.Schedulers;

/** Without a lease, a check lets a token pass only with a quorum or with evidence of an outage. */
@Timeout(value = 100, threadMode = Timeout.ThreadMode.SEPARATE_THREAD)
class WithoutLeaseTest {
    private static final String TOKEN = "a.b.c";
    private static final Duration SHORT = Duration.ofMillis(50);
    private static final Duration LONG = Duration.ofSeconds(300);

    private final AtomicLong time = new AtomicLong();
    private final List<Revokd> clients = new ArrayList<>();
    private final CompletableFuture<Void> gate = new CompletableFuture<>();
    private FakeNode first;
    private FakeNode second;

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
    void aShortTimeoutIsNoOutageDespiteAGrace() {
        Revokd revokd = cached(settings(first).timeout(Duration.ofMillis(700)).outageGrace(LONG));
        first.onSync = gate::join;
        assertEquals("unanswered", revokd.check(TOKEN).cause());
    }

    @Test
    void checksRestAfterAFailureOnlyWhileTheEvidenceHolds() {
        Revokd revokd = cached(settings(first).timeout(LONG));
        first.says.put("run", ""); // It makes each answer malformed.
        revokd.allow(TOKEN);
        first.says.clear();
        first.verdict = "revoked";
        assertEquals(Verdict.ACTIVE, revokd.check(TOKEN));
        revokd.own.state.evidence.refute();
        assertEquals(Verdict.REVOKED, revokd.check(TOKEN));
    }

    @Test
    void aCallGoesOnAfterItsCheckHasGivenUp() {
        Revokd revokd = cached(settings(first, second).timeout(SHORT));
        List.of(first, second).forEach(node -> node.onSync = gate::join);
        until(() -> revokd.check(TOKEN) == Verdict.ACTIVE);
    }

    @Test
    void aCheckWithDefaultsGathersTheEvidenceItselfAlsoOnAnEventLoop() {
        Revokd revokd = cached(settings(first, second));
        List.of(first, second).forEach(node -> node.onSync = gate::join);
        Scheduler loop = Schedulers.newSingle("loop", true);
        assertEquals(Verdict.ACTIVE, CompletableFuture.supplyAsync(() -> revokd.check(TOKEN), loop::schedule).join());
        loop.dispose();
    }

    @Test
    void aProbeFollowsASlowCallBeforeItsTimeIsUp() {
        Revokd revokd = cached(settings(first).timeout(Duration.ofSeconds(4)));
        first.onCheck = () -> {
            first.onCheck = () -> { };
            first.onSync = () -> gate.complete(null);
            gate.join();
            first.verdict = "revoked";
        };
        assertEquals(Verdict.REVOKED, revokd.check(TOKEN));
    }

    @Test
    void anAddressHasOneProbeAtATime() {
        State state = build(settings(first)).own.state;
        first.onSync = gate::join;
        state.search.start();
        state.search.start();
        until(state.evidence::holds);
        assertEquals(1, state.calls.sum());
    }

    @Test
    void aShortTimeoutAtABalancerLeavesItsOtherNodesToBeAsked() {
        first.says.put("cluster", true);
        Revokd revokd = cached(settings(first).timeout(SHORT));
        first.onSync = gate::join;
        revokd.check(TOKEN);
        assertTrue(revokd.own.state.nodes.mayBeBalanced());
    }

    @Test
    void aFailedPollMakesNoCheckRest() {
        Revokd revokd = cached(settings(first).timeout(LONG));
        first.says.put("run", "");
        revokd.own.state.sync(List.of());
        first.says.clear();
        first.verdict = "revoked";
        assertEquals(Verdict.REVOKED, revokd.check(TOKEN));
    }

    @Test
    void aProbeMovesNoProcessWhoseNodeServes() {
        State state = build(settings(first, second)).own.state;
        Nodes.Node other = state.nodes.tour().get(1);
        until(() -> {
            state.search.probe(other);
            return state.calls.sum() > 1;
        });
        assertEquals(first.address(), state.nodes.current().toString());
    }

    @Test
    void aSearchInAnOutageAsksEveryAddress() throws IOException {
        try (FakeNode third = new FakeNode()) {
            State state = build(settings(first, second, third)).own.state;
            List.of(first, second).forEach(node -> node.says.put("no_quorum", true));
            EvidenceTest.failAll(state);
            until(() -> {
                state.search.start();
                return state.nodes.current().toString().equals(third.address());
            });
        }
    }

    @Test
    void theUnknownOfAHealthyNodeVoidsTheVerdictForAnOutage() {
        Revokd revokd = cached(settings(first).timeout(LONG));
        first.verdict = "unknown";
        revokd.check(TOKEN);
        first.close();
        assertEquals(Verdict.Kind.UNKNOWN, revokd.check(TOKEN).kind());
    }

    @Test
    void theFollowerGathersTheEvidenceSoThatNoCheckAsks() {
        Revokd revokd = cached(settings(first, second).follow(true).timeout(SHORT));
        List.of(first, second).forEach(node -> node.onSync = gate::join);
        until(revokd.own.state.evidence::isSilence);
        revokd.own.state.lease.release();
        assertEquals(Verdict.ACTIVE, revokd.checkAsync(TOKEN, null).getNow(null));
    }

    @Test
    void aLeaseThatWanesHasTheOtherAddressesAskedAndMovesNothing() {
        first.says.put("cluster", true);
        Core core = cached(settings(first, second).timeout(LONG)).own;
        second.onSync = () -> gate.complete(null);
        core.follower.round();
        assertFalse(gate.isDone());
        first.says.put("lease_ms", 1500);
        core.follower.round();
        gate.join();
        assertEquals(first.address(), core.state.nodes.current().toString());
    }

    @Test
    void withoutAFollowerACheckAsksAlsoInASilence() {
        Revokd revokd = cached(settings(first).timeout(LONG));
        State state = revokd.own.state;
        state.evidence.begin(state.nodes.current(), 0).waited(Evidence.IN_VAIN);
        first.verdict = "revoked";
        assertTrue(state.evidence.isSilence());
        assertEquals(Verdict.REVOKED, revokd.check(TOKEN));
    }

    @Test
    void aProcessThatHasStoodStillNeedsNewEvidence() {
        Revokd revokd = cached(settings(first).timeout(SHORT));
        first.says.put("run", ""); // It makes each answer malformed.
        until(() -> revokd.check(TOKEN) == Verdict.ACTIVE);
        first.onSync = gate::join;
        time.addAndGet(1001);
        assertEquals("unanswered", revokd.check(TOKEN).cause());
    }

    @ParameterizedTest
    @ValueSource(strings = {"write", "renewal"})
    void aMajorityForAnotherCallEndsTheEvidence(String call) {
        Revokd revokd = build(settings(first).timeout(LONG));
        EvidenceTest.failAll(revokd.own.state);
        if (call.equals("write")) {
            revokd.revokeUser("ann");
        } else {
            revokd.checkNow(TOKEN);
        }
        assertFalse(revokd.own.state.evidence.holds());
    }

    @Test
    void aRefusedRenewalShowsNoMajority() {
        Revokd revokd = build(settings(first).timeout(LONG));
        EvidenceTest.failAll(revokd.own.state);
        first.refuses = true;
        revokd.checkNow(TOKEN);
        assertTrue(revokd.own.state.evidence.holds());
    }

    @Test
    void aHeldPollThatIsCutProvesNothingAndTheNextIsNotHeld() {
        Core core = cached(settings(first).timeout(LONG)).own;
        first.says.put("run", "");
        core.follower.round();
        assertFalse(core.state.evidence.holds());
        core.follower.round();
        assertEquals(0L, first.waitMillis);
        assertTrue(core.state.evidence.holds());
    }

    @Test
    void noPauseOfTheFollowerLetsTheEvidenceLapse() {
        Core core = build(settings(first)).own;
        assertEquals(2000, core.follower.limit(2000));
        EvidenceTest.failAll(core.state);
        assertTrue(core.follower.limit(2000) < Evidence.GAP);
        core.state.outage.fail(true);
        assertEquals(2000, core.follower.limit(2000), "with a wrong credential");
    }

    @ParameterizedTest
    @ValueSource(strings = {"", "a-write"})
    void anActiveWithoutQuorumDoesNotCountBesideAnAddressThatHasNotHadItsTime(String after) {
        Revokd revokd = cached(settings(first, second).timeout(Duration.ofMillis(300)));
        first.held.add(after);
        first.says.put("no_quorum", true);
        second.onSync = gate::join;
        assertEquals(Verdict.Kind.UNKNOWN, revokd.check(TOKEN, after).kind());
        until(() -> revokd.check("a.new.c", after) == Verdict.ACTIVE);
    }

    @Test
    void aNodeThatIsNotReadyLetsNoVerdictCountBesideAnAddressThatHasNotHadItsTime() {
        Revokd revokd = cached(settings(first, second).timeout(Duration.ofMillis(300)));
        first.fresh = 0;
        second.onSync = gate::join;
        assertEquals(Verdict.Kind.UNKNOWN, revokd.check(TOKEN).kind());
    }

    @Test
    void aCheckTurnsFromANodeThatIsBehindToAnother() {
        Revokd revokd = cached(settings(first, second).timeout(LONG));
        fallBehind(first, "unknown");
        second.verdict = "revoked";
        assertEquals(Verdict.REVOKED, revokd.check(TOKEN));
    }

    @Test
    void aCheckAsksANodeThatIsBehindUntilItHasCaughtUp() {
        Revokd revokd = cached(settings(first).timeout(LONG));
        fallBehind(first, "unknown");
        AtomicInteger calls = new AtomicInteger();
        first.onSync = () -> {
            if (calls.incrementAndGet() == 4) {
                first.says.clear();
                first.verdict = "revoked";
            }
        };
        assertEquals(Verdict.REVOKED, revokd.check(TOKEN));
    }

    @Test
    void theRevokedOfANodeThatIsBehindStands() {
        Revokd revokd = cached(settings(first).timeout(LONG));
        fallBehind(first, "revoked");
        assertEquals(Verdict.REVOKED, revokd.check(TOKEN));
    }

    @ParameterizedTest
    @ValueSource(strings = {"the same run", "another run", "a stated maxLag"})
    void aNodeThatIsBehindLetsNoVerdictCountAndVoidsNone(String with) {
        Revokd.Builder settings = settings(first).timeout(Duration.ofMillis(300));
        Revokd revokd = cached(with.equals("a stated maxLag") ? settings.maxLag(Duration.ofSeconds(1)) : settings);
        fallBehind(first, "unknown");
        if (with.equals("another run")) {
            first.says.put("run", "restarted");
        }
        time.set(3000);
        for (int i = 0; i < 2; i++) {
            assertEquals("unanswered", revokd.check(TOKEN).cause());
        }
        assertThrows(RevokdException.Unavailable.class, () -> revokd.ready(Duration.ZERO));

        first.close();
        until(() -> revokd.check(TOKEN) == Verdict.ACTIVE);
    }

    @Test
    void theFormerCacheOutlastsANodeThatIsBehind() {
        Revokd revokd = cached(settings(first, second).timeout(LONG));
        first.close();
        revokd.allow("a.other.c");
        fallBehind(second, "revoked");
        time.set(3000);
        revokd.check("a.other.c");
        second.close();
        assertEquals(Verdict.ACTIVE, revokd.check(TOKEN));
    }

    @Test
    void theFollowerLeavesANodeThatIsBehind() {
        Revokd revokd = cached(settings(first, second).follow(true).timeout(LONG));
        fallBehind(first, "unknown");
        until(() -> String.valueOf(revokd.own.state.lease.granter()).equals(second.address()));
    }

    private static void fallBehind(FakeNode node, String verdict) {
        node.verdict = verdict;
        node.says.putAll(Map.of("no_quorum", true, "behind", true));
    }

    private static Revokd.Builder settings(FakeNode... nodes) {
        return Revokd.builder().url(FaultsTest.url(nodes)).follow(false);
    }

    private Revokd build(Revokd.Builder settings) {
        Revokd revokd = settings.build(new Clock(time::get, time::get));
        clients.add(revokd);
        return revokd;
    }

    /** Returns a client that remembers the token as active at the first node. No timeout limits that call. */
    private Revokd cached(Revokd.Builder settings) {
        Revokd revokd = build(settings);
        State state = revokd.own.state;
        Tour.run(state, new State.Question(List.of(Key.ofToken(TOKEN)), ""), Deadline.in(LONG.toMillis()));
        if (state.settings.follow()) {
            revokd.own.follower.use(0);
        }
        return revokd;
    }
}
