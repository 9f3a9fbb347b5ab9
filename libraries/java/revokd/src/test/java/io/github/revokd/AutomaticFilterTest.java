package io.github.revokd;

import static io.github.revokd.FilterTest.ANN_TAG;
import static io.github.revokd.FilterTest.NO_CUTOFF;
import static io.github.revokd.FilterTest.PATTERN;
import static io.github.revokd.FilterTest.page;
import static io.github.revokd.FilterTest.stencil;
import static io.github.revokd.FilterTest.token;
import static io.github.revokd.FilterTest.with;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.time.Duration;
import java.util.ArrayList;
import java.util.Collections;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.logging.Logger;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import java.util.stream.IntStream;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;

/** The rows of "The automatic filter" in docs/contributing/sync.md, with the tokens of {@link FilterTest}. */
class AutomaticFilterTest {
    private static final int MEMORY = 4000;
    private static final String ASKS = "offset=0&calls=256&room=8000";
    private static final Pattern HEADER = Pattern.compile("Revokd-Filter: (.*)");
    private static final Key ANN = token("ann 1000 2000");
    private static final Key BOB = token("bob 1000 2000");
    private static final Key EVE = token("eve 1000 2000");

    private final Logger logger = Logger.getLogger("revokd");
    private final List<String> warnings = new ArrayList<>();
    private final Map<String, Object> answer = new HashMap<>(Map.of(
            "run", "r", "position", 0, "changed", List.of(), "fresh_ms", 30_000, "holds", true, "lease_ms", 2500));
    private long now;
    private String sent; // the parameters of the latest call
    private final StandIn node = new StandIn() {
        @Override
        Response post(String path, String headers, String json) {
            if (!headers.contains("Revokd-Release")) { // That comes from another thread.
                Matcher header = HEADER.matcher(headers);
                sent = header.find() ? header.group(1) : "";
                return new Response(200, "", Json.write(answer));
            }
            return new Response(503, "", "");
        }

        @Override
        long millis() {
            return now;
        }
    };
    private State state = state(true, 0);

    @BeforeEach
    void start() {
        logger.setFilter(line -> !line.getMessage().startsWith("the filter") || !warnings.add(line.getMessage()));
    }

    @AfterEach
    void nothingIsLogged() {
        logger.setFilter(null);
        assertEquals(List.of(), warnings);
    }

    @Test
    void itIsTheDefaultWhereAFollowerCanLoadIt() {
        assertEquals(Filter.Mode.AUTOMATIC, mode(builder()));
        assertEquals(Filter.Mode.AUTOMATIC, mode(builder().maxLag(Duration.ofSeconds(1))));
        assertEquals(Filter.Mode.ON, mode(builder().filter(true)));
        for (Revokd off : List.of(builder().filter(false).build(), builder().follow(false).build(),
                builder().maxLag(Duration.ZERO).build(), builder().build(node))) {
            assertEquals(Filter.Mode.OFF, off.own.settings.filter());
            assertEquals(Optional.empty(), off.filterStatus());
        }
    }

    @Test
    void beforeTheFirstPageNothingIsSentOrShown() {
        poll(null);
        for (int i = 0; i < 255; i++) {
            now += 250;
            assertEquals("", poll(null));
            assertFalse(clears(user(i)));
            assertEquals("", ask(1));
        }
        ask(1);
        assertEquals(ASKS, poll(Map.of("more", true)));
        assertEquals("", ask(1));
        assertEquals(Optional.empty(), state.memory.filter.status(now));

        poll(Map.of("page", with(page(0, new byte[4], 8), "size", 8)));
        assertEquals(FilterStatus.State.LOADING, status().state());
        assertEquals("offset=4&id=1", poll(Map.of("page", with(page(4, new byte[4], 8), "size", 8))));
        assertEquals(new FilterStatus(FilterStatus.State.ON, Optional.empty(), 0, 0, 0, 8), status());
    }

    @Test
    void aDownloadNeedsALeaseAndTheCallsThatTheNodeNames() {
        ask(256);
        assertEquals("", poll(null));
        assertEquals(ASKS, poll(Map.of("needs", 300, "more", true)));
        ask(43);
        assertEquals("", poll(null));
        ask(1);
        now += 2500;
        assertEquals("", poll(null));
        assertEquals("offset=0&calls=300&room=8000", poll(Map.of("more", true)));
    }

    @Test
    void anEmptyStateCountsAnew() {
        ask(255);
        now += 2500;
        answer.put("run", "other");
        poll(null);
        poll(null);
        ask(255);
        assertEquals("", poll(null));
        ask(1);
        assertEquals(ASKS, poll(Map.of("more", true)));
    }

    @Test
    void aReloadWaitsForNewTokensThatTheOldFilterHasCleared() {
        load();
        pass(600_000);
        ask(300);
        for (int i = 0; i < 255; i++) {
            assertTrue(clears(user(i)) && clears(user(i)));
        }
        assertEquals("position=0&cleared=510", poll(Map.of()));
        assertTrue(clears(BOB));
        assertEquals("position=0&cleared=1&" + ASKS, poll(Map.of("more", true)));
    }

    @Test
    void aRefusalShowsOnlyInTheStatus() {
        ask(256);
        poll(null);
        poll(Map.of("unavailable", "role", "message", "no role", "retry_ms", 1000));
        assertEquals(new FilterStatus(FilterStatus.State.ROLE, Optional.of("no role"), 0, 0, 0, 0), status());
        assertEquals("", poll(null));

        now += 1000;
        assertEquals("", ask(1));
        assertEquals("offset=0&calls=257&room=8000", poll(null));
        assertEquals(FilterStatus.State.UNSUPPORTED, status().state());
    }

    @Test
    void theFollowerDoesNotPauseAfterARefusal() {
        for (Object filter : new Object[] {Map.of("unavailable", "role", "retry_ms", 60_000), null}) {
            state = state(true, 0);
            answer.put("lease_ms", 2500);
            ask(256);
            poll(null);
            answer.remove("lease_ms");
            answer.put("filter", filter);
            assertTrue(new Follower(state).round());
            assertEquals(ASKS, sent);
        }
    }

    @Test
    void fewClearedTokensShowOnlyInTheStatus() {
        load();
        IntStream.range(0, 200).forEach(i -> assertFalse(clears(token("bob 1 9000"))));
        assertEquals(Optional.of(Tally.LIMITED), status().reason());
    }

    @Test
    void theRoomFollowsTheCacheAndTheHeap() {
        Settings settings = builder().build().own.settings;
        assertEquals(32 << 20, Filter.room(settings, 1 << 30));
        assertEquals(8 << 20, Filter.room(settings, 64 << 20));
        assertEquals(64 << 20, Filter.room(builder().memory(Long.MAX_VALUE).build().own.settings, Long.MAX_VALUE));
        assertEquals(16 << 20, Filter.room(builder().filter(true).memory(0).build().own.settings, 64 << 20));
    }

    @Test
    void noFilterIsLargerThanTheRoom() {
        ask(256);
        poll(null);
        poll(Map.of("page", with(page(0, new byte[8], 8), "size", 2 * MEMORY + 8)));
        assertEquals(FilterStatus.State.TOO_LARGE, status().state());
    }

    @Test
    void theOldFilterGoesIfBothDoNotFit() {
        load();
        poll(Map.of("page", with(page(0, new byte[8], 8), "size", 2 * MEMORY - 8)));
        assertTrue(clears(BOB));
        poll(Map.of("page", with(page(0, new byte[8], 8), "size", 2 * MEMORY)));
        assertFalse(clears(EVE));
        assertEquals(List.of(FilterStatus.State.LOADING, 0L), List.of(status().state(), status().bytes()));
    }

    @Test
    void anOutageAdmitsOnlyTokensInUse() {
        load();
        assertTrue(clears(BOB));
        now += 2500;
        state.outage.fail(false);
        for (int i = 0; i < 2; i++) {
            assertTrue(survives(BOB));
            assertFalse(survives(EVE));
        }

        now += 27_500;
        assertFalse(survives(BOB));
    }

    @Test
    void aStatedLagAdmitsNoNewTokenWithoutALease() {
        state = state(false, 0);
        load();
        assertTrue(clears(BOB));
        answer.remove("lease_ms");
        pass(2500);
        assertTrue(clears(BOB));
        assertFalse(clears(EVE));
    }

    @Test
    void aTokenIsInUseForFiveMinutesAfterItsLastCheckUnderALease() {
        load();
        assertTrue(clears(BOB));
        now += 1000;
        assertTrue(clears(BOB));
        long last = now;

        answer.remove("lease_ms");
        pass(200_000);
        assertTrue(survives(BOB));
        pass(last + 299_999 - now);
        assertTrue(survives(BOB));
        now++;
        assertFalse(survives(BOB));
    }

    @Test
    void theOutageGraceExtendsTheFiveMinutes() {
        state = state(true, 600_000);
        load();
        assertTrue(clears(BOB));
        now += 629_999;
        assertTrue(survives(BOB));
        assertFalse(survives(EVE));
        now++;
        assertFalse(survives(BOB));
    }

    @Test
    void aTokenInUseOutlastsAReloadAndANewStencil() {
        load();
        assertTrue(clears(BOB));
        pass(60_000);
        poll(Map.of("page", page(0, new byte[16], 16)));
        now += 2500;
        assertTrue(survives(BOB) && survives(BOB));
        assertFalse(survives(EVE));
    }

    @Test
    void aTokenInUseOutlastsItsStencil() {
        load();
        assertTrue(clears(BOB));
        for (int i = 0; i < Stencils.MAX; i++) {
            pass(0);
            learn(token("ann 1000 2000 " + i), stencil(PATTERN + " " + i));
            assertTrue(clears(token("bob 1000 2000 " + i)));
            state.memory.forget(token("bob 1000 2000 " + i));
        }
        assertFalse(clears(EVE));

        now += 60_000;
        poll(Map.of());
        now += 2500;
        assertTrue(survives(BOB));
    }

    @Test
    void aTokenInUseOutlastsAFailover() {
        load();
        assertTrue(clears(BOB));
        answer.put("lagging", true);
        poll(Map.of());
        answer.putAll(Map.of("run", "other", "lagging", false));
        poll(null);
        assertEquals("other", state.memory.run);
        assertTrue(survives(BOB));
        assertFalse(survives(EVE));
    }

    @Test
    void aTokenInUseStillMeetsTheRevocations() {
        load();
        Key ann = token("ann 1001 2000");
        assertTrue(clears(ann) && clears(BOB));
        answer.remove("lease_ms");
        now += 2500;
        answer.put("position", 1);
        poll(Map.of("from", 0, "to", 1, "added", List.of((long) ANN_TAG, NO_CUTOFF)));
        assertFalse(survives(ann));
        assertTrue(survives(BOB));

        answer.putAll(Map.of("position", 2, "changed", List.of(0)));
        poll(Map.of("from", 1, "to", 2, "added", List.of()));
        assertFalse(survives(BOB));
    }

    @Test
    void aFullCacheDropsTheOldestAndHoldsAsManyTokensAsVerdicts() {
        Memory verdicts = new Memory(MEMORY, "r", null);
        load();
        for (int i = 0; i < 20; i++) {
            verdicts.remember(user(i), new Memory.Entry(Verdict.ACTIVE, 0, 1, new int[1]));
            assertTrue(clears(user(i)));
        }

        now += 2500;
        assertNull(verdicts.peek(user(0)));
        for (int i = 0; i < 20; i++) {
            assertEquals(verdicts.peek(user(i)) != null, survives(user(i)), "user " + i);
        }
    }

    private State state(boolean leased, long grace) {
        return new State(new Settings(Settings.of(node).url(), null, 2500, leased, grace, MEMORY, 1000, 0, 0, true,
                Filter.Mode.AUTOMATIC, new Clock(node::millis, node::millis), node), write -> { });
    }

    private static Revokd.Builder builder() {
        return Revokd.builder().url("http://127.0.0.1:1"); // No test here makes such a client call.
    }

    private static Filter.Mode mode(Revokd.Builder builder) {
        return builder.build().own.settings.filter();
    }

    private static Key user(int number) {
        return token("bob " + (1000 + number) + " 2000");
    }

    private boolean clears(Key key) {
        return state.recall(key, now, Memory.Use.CHECK) == Verdict.ACTIVE;
    }

    private boolean survives(Key key) {
        EvidenceTest.failAll(state);
        return state.recallUnanswered(key) == Verdict.ACTIVE;
    }

    private FilterStatus status() {
        return state.memory.filter.status(now).orElseThrow();
    }

    private void load() {
        ask(256);
        poll(null);
        assertEquals(ASKS, poll(Map.of("page", page(0, new byte[8], 8))));
        learn(ANN, stencil(PATTERN));
        poll(Map.of());
    }

    /** Lets time pass, after which the library has a fresh answer, and a new stencil if its own is old. */
    private void pass(long millis) {
        now += Math.max(millis - 250, 0);
        learn(ANN, stencil(PATTERN));
        poll(Map.of());
    }

    /** Makes the follower's call, and returns its parameters. */
    private String poll(Object filter) {
        answer.put("filter", filter);
        answer.put("answers", List.of());
        state.sync(new State.Question(List.of(), "", 1, true));
        return sent;
    }

    /** Asks about so many tokens, and returns the parameters of the call. */
    private String ask(int tokens) {
        return ask(Collections.nCopies(tokens, ANN), Map.of("verdict", "active"));
    }

    private String ask(List<Key> keys, Map<String, ?> item) {
        answer.put("filter", Map.of());
        answer.put("answers", Collections.nCopies(keys.size(), item));
        assertEquals(keys.size(), state.sync(keys).items().size());
        return sent;
    }

    private void learn(Key example, Map<String, ?> stencil) {
        now += 250;
        ask(List.of(example), Map.of("verdict", "active", "stencil", stencil));
    }
}
