package io.github.revokd;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.net.ConnectException;
import java.net.SocketTimeoutException;
import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;

/** What is evidence of an outage, and what ends it. No call is made. */
class EvidenceTest {
    private static final IOException REFUSED = new ConnectException("refused");

    private long time;
    private long slept;
    private final State state = new State(new Settings(Url.parse("http://127.0.0.1:1,127.0.0.1:2", null), null, 2500,
            true, 0, 0, 1000, 0, 0, false, Filter.Mode.OFF, new Clock(() -> time, () -> time + slept), null), null);
    private final Evidence evidence = state.evidence;
    private final Nodes.Node first = state.nodes.tour().get(0);
    private final Nodes.Node second = state.nodes.tour().get(1);

    static void failAll(State state) {
        state.nodes.tour().forEach(node -> state.evidence.begin(node, 0).failed(REFUSED));
    }

    @Test
    void everyAddressMustHaveFailed() {
        assertFalse(evidence.holds());
        assertTrue(evidence.isEmpty());
        fail(first);
        assertFalse(evidence.holds());
        assertFalse(evidence.isEmpty());
        fail(second);
        assertTrue(evidence.holds());
    }

    @ParameterizedTest
    @CsvSource({
        "30000, false, false, false", "30000, true, false, true", "0, false, false, true", "0, true, false, true",
        "30000, true, true, false", "0, true, true, false"})
    void anAnswerKeepsTheEvidenceOrEndsIt(long fresh, boolean noQuorum, boolean behind, boolean keeps) {
        failAll(state);
        evidence.begin(first, 0).answered(answer(fresh, noQuorum, behind));
        assertEquals(keeps, evidence.holds());
        fail(first);
        assertEquals(keeps, evidence.holds(), "the other address's failure counts");
    }

    @Test
    void anAttemptThatTheProcessGivesUpIsNoFailure() {
        fail(first);
        evidence.begin(second, 0).failed(new SocketTimeoutException());
        Thread.currentThread().interrupt();
        fail(second);
        assertTrue(Thread.interrupted());
        assertFalse(evidence.holds());
    }

    @Test
    void shortAttemptsNeverAddUp() {
        fail(first);
        for (int i = 0; i < 10; i++) {
            waitFor(999, evidence.begin(second, 0));
        }
        assertFalse(evidence.holds());
        waitFor(1000, evidence.begin(second, 0));
        assertTrue(evidence.holds());
    }

    @Test
    void silenceTakesTwoSecondsInAllAndAttemptsThatOverlapCountOnce() {
        waitFor(1999, evidence.begin(first, 0), evidence.begin(second, 0));
        assertFalse(evidence.holds());
        assertFalse(evidence.isSilence());
        waitFor(1, evidence.begin(first, 0));
        assertTrue(evidence.holds());
    }

    @Test
    void aShortAttemptDoesNotShortenALongOne() {
        fail(first);
        Evidence.Attempt brief = evidence.begin(first, 0);
        waitFor(2000, evidence.begin(second, 0));
        brief.waited(1000);
        assertTrue(evidence.holds());
    }

    @ParameterizedTest
    @CsvSource({"2499, false", "2500, true"})
    void theTimeForWhichAPollIsHeldIsNoSilence(long millis, boolean holds) {
        fail(first);
        waitFor(millis, evidence.begin(second, 1500));
        assertEquals(holds, evidence.holds());
    }

    @Test
    void onlyAddressesThatKeepACallWaitingMakeASilence() {
        failAll(state);
        assertFalse(evidence.isSilence());
        waitFor(2000, evidence.begin(second, 0));
        assertTrue(evidence.isSilence());
        evidence.begin(first, 0).answered(answer(30_000, true, false));
        assertFalse(evidence.isSilence());
    }

    @Test
    void theEvidenceLapsesWhileTheMachineSleepsAndDoesNotComeBack() {
        waitFor(2000, evidence.begin(first, 0), evidence.begin(second, 0));
        slept += 1000;
        assertTrue(evidence.holds());
        time += 1001;
        assertFalse(evidence.holds());
        fail(first);
        assertFalse(evidence.holds(), "the other address's silence counts");
        waitFor(1999, evidence.begin(second, 0));
        assertFalse(evidence.holds(), "the earlier time in vain counts");
    }

    @ParameterizedTest
    @CsvSource({"1000, true", "1001, false"})
    void aFailureThatAStallHasDelayedProvesNothing(long stall, boolean holds) {
        Evidence.Attempt attempt = evidence.begin(second, 0);
        slept += stall;
        fail(first);
        attempt.failed(REFUSED);
        assertEquals(holds, evidence.holds());
    }

    @Test
    void aStarvedProcessFindsNoSilence() {
        fail(first);
        Evidence.Attempt attempt = evidence.begin(second, 0);
        for (int waited = 100; waited <= 5000; waited += 100) {
            time += 300;
            attempt.waited(waited);
        }
        assertFalse(evidence.holds());
    }

    @Test
    void aFailureOfACallFromBeforeTheLatestQuorumProvesNothing() {
        Evidence.Attempt attempt = evidence.begin(second, 0);
        evidence.refute();
        fail(first);
        attempt.failed(REFUSED);
        assertFalse(evidence.holds());
    }

    @ParameterizedTest
    @CsvSource({"999, 1500, false", "1000, 999, false", "1000, 1000, true"})
    void silenceCountsFromTheLatestQuorum(long since, long later, boolean holds) {
        waitFor(3000, evidence.begin(second, 0));
        Evidence.Attempt attempt = evidence.begin(second, 0);
        waitFor(3000, attempt);
        evidence.refute();
        time += since;
        attempt.waited(3000 + since);
        waitFor(later, evidence.begin(first, 0));
        fail(first);
        assertEquals(holds, evidence.holds());
    }

    @ParameterizedTest
    @CsvSource({
        "true, 0, 2500, 2100, false", "true, 300, 2000, 1750, false", "true, 0, 2500, 0, false",
        "false, 0, 2500, 1250, false", "true, 1301, 3500, 2500, false", "true, 1000, 3500, 3099, true"})
    void onlyTheLeaseOfAClusterThatBecomesShorterWanes(boolean cluster, long took, long usual, long then, boolean is) {
        assertFalse(poll(cluster, took, usual));
        assertEquals(is, poll(cluster, took, then));
    }

    @ParameterizedTest
    @CsvSource({"800, 2700, false", "0, 2700, false", "800, 2299, true", "0, 2299, true", "0, 0, false"})
    void aLimitedLeaseWanesOnlyWithThatOfItsNode(long lease, long quorum, boolean wanes) {
        assertFalse(poll(true, 1000, 3500));
        assertEquals(wanes, poll(true, 200, lease, Map.of("limit", "late", "quorum_ms", quorum)));
    }

    @ParameterizedTest
    @CsvSource({
        "nothing, true", "shorter lease, true", "new token, true",
        "renewal, false", "stall, false", "quorum, false", "behind, false"})
    void theSilenceOfTheOthersCountsWhileALeaseWanes(String event, boolean holds) {
        poll(true, 1000, 3500);
        assertTrue(poll(true, 1000, 2500));
        waitFor(1000, evidence.begin(second, 0));
        assertFalse(evidence.holds());
        switch (event) {
            case "shorter lease" -> assertFalse(poll(true, 0, 500));
            case "new token" -> evidence.begin(first, 0).answered(answer(30_000, false, false));
            case "renewal" -> poll(true, 0, 2500);
            case "stall" -> slept += 1001;
            case "quorum" -> evidence.begin(second, 0).answered(answer(30_000, false, false));
            case "behind" -> evidence.begin(first, 0).answered(answer(30_000, true, true));
            default -> { }
        }
        evidence.begin(first, 0).answered(answer(30_000, true, false));
        assertEquals(holds, evidence.holds());
    }

    @ParameterizedTest
    @CsvSource({"0, 1000", "1001, 2000"})
    void theTimeThatALeaseHasLostCountsUnlessTheProcessStoodStill(long stall, long needed) {
        poll(true, 1000, 3500);
        slept += stall;
        assertTrue(poll(true, 0, 1000));
        fail(first);
        Evidence.Attempt probe = evidence.begin(second, 0);
        waitFor(needed - 1, probe);
        assertFalse(evidence.holds());
        probe.waited(needed);
        assertTrue(evidence.holds());
    }

    /** Lets the first node grant a lease, and reports whether that begins to wane. */
    private boolean poll(boolean cluster, long took, long lease) {
        return poll(cluster, took, lease, Map.of());
    }

    private boolean poll(boolean cluster, long took, long lease, Map<String, ?> body) {
        long sent = state.settings.clock().now();
        Answer answer = new Answer("r", 0, new int[0], 30_000, false, cluster, true, 0, 0, lease, List.of(), body);
        Evidence.Attempt attempt = evidence.begin(first, took);
        waitFor(took, attempt);
        attempt.answered(answer);
        return evidence.beginsToWane(answer, sent);
    }

    private void fail(Nodes.Node node) {
        evidence.begin(node, 0).failed(REFUSED);
    }

    /** Lets attempts that have just begun wait in slices. */
    private void waitFor(long millis, Evidence.Attempt... attempts) {
        for (long waited = 0; waited < millis; ) {
            long slice = Math.min(100, millis - waited);
            time += slice;
            waited += slice;
            for (Evidence.Attempt attempt : attempts) {
                attempt.waited(waited);
            }
        }
    }

    private static Answer answer(long fresh, boolean noQuorum, boolean behind) {
        return new Answer("r", 0, new int[0], fresh, false, false, true, 0, 0, 0, List.of(),
                Map.of("no_quorum", noQuorum, "behind", behind));
    }
}
