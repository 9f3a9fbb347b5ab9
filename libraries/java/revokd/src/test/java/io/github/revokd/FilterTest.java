package io.github.revokd;

import static java.nio.ByteOrder.LITTLE_ENDIAN;
import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.nio.ByteBuffer;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Base64;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Random;
import java.util.concurrent.CompletableFuture;
import java.util.logging.Logger;
import java.util.stream.IntStream;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;

/** The filter against scripted answers. A payload is a user, the time of issue and the end, as in "ann 1000 2000". */
class FilterTest {
    static final String PATTERN = "([a-z]+) ([0-9]+) ([0-9]+)";
    static final int ANN_TAG = 0x26fa6a6a;
    static final long NO_CUTOFF = 0xffff_ffffL;

    private static final Key ANN = token("ann 1000 2000");
    private static final Key BOB = token("bob 1000 2000");

    private final Logger logger = Logger.getLogger("revokd");
    private final List<String> warnings = new ArrayList<>();
    private final Map<String, Object> answer = new HashMap<>(Map.of(
            "run", "r", "position", 0, "changed", List.of(), "fresh_ms", 30_000, "holds", true));
    private long now;
    private final StandIn node = new StandIn() {
        @Override
        Response post(String path, String headers, String json) {
            return new Response(200, "", Json.write(answer));
        }

        @Override
        long millis() {
            return now;
        }
    };
    private final State state = new State(new Settings(Settings.of(node).url(), null, 2500, false, 0, 1 << 20, 1000,
            0, 0, true, Filter.Mode.ON, new Clock(node::millis, node::millis), node), write -> { });

    @BeforeEach
    void start() {
        logger.setFilter(line -> !line.getMessage().startsWith("the filter") || !warnings.add(line.getMessage()));
        poll(Map.of("page", page(0, new byte[8], 8)));
        learn(ANN, stencil(PATTERN));
    }

    @AfterEach
    void stop() {
        logger.setFilter(null);
    }

    @Test
    void aRepeatedTokenMeetsTheAddedTags() {
        assertTrue(clears(ANN) && clears(ANN));
        add(ANN_TAG, 1000);
        assertTrue(clears(ANN));
        add(ANN_TAG, 1001);
        add(ANN_TAG, 5);
        assertFalse(clears(ANN));
        assertTrue(clears(BOB) && clears(token("ann 1001 2000")));
        assertEquals(new FilterStatus(FilterStatus.State.ON, Optional.empty(), 5, 0, 1, 24), status());
    }

    @Test
    void aRepeatedTokenMeetsANewFilter() {
        assertTrue(clears(ANN));
        poll(Map.of("page", page(0, cutoffs(1, ANN_TAG, -1, 9, 1001, 9), 8)));
        assertFalse(clears(ANN));
        assertTrue(clears(BOB) && clears(token("ann 1001 2000")));

        poll(Map.of("page", page(0, new byte[] {-1, -1}, 2)));
        assertFalse(clears(BOB));
    }

    @Test
    void theSearchFindsEveryCutoff() {
        int[] tags = IntStream.range(0, 3000).map(i -> i < 1000 ? i / 2 * 2 : i * 1_431_000).toArray();
        int[] words = Arrays.copyOf(tags, 2 * tags.length);
        Arrays.fill(words, tags.length, words.length, 7);
        Map<?, ?> page = Json.object(Json.write(page(0, cutoffs(words), 8)));
        Tags listed = new Tags(page, 0);
        assertTrue(listed.append(page));

        for (int tag : tags) {
            assertFalse(listed.pass(fit(tag, 6)), "tag " + tag);
            assertTrue(listed.pass(fit(tag, 7)) && listed.pass(fit(tag + 1, 6)), "tag " + tag);
        }
    }

    /** The model is a map. Many of these tags want the same cell, and some are negative or 0. */
    @Test
    void addedTagsKeepTheirHighestFloors() {
        Random random = new Random(1);
        Floors floors = new Floors();
        Map<Integer, Long> model = new HashMap<>();
        for (int step = 0; step < 5000; step++) {
            int tag = random.nextInt(64) << 26 | random.nextInt(-4, 4) & 0xffff;
            assertEquals(model.getOrDefault(tag, 0L), floors.get(tag), "tag " + tag);
            long floor = step % 9 == 0 ? NO_CUTOFF : random.nextLong(1, NO_CUTOFF);
            floors.raise(tag, floor);
            model.merge(tag, floor, Math::max);
            assertEquals(model.size(), floors.size());
        }
    }

    @Test
    void aRevokedVerdictWinsAndWatchersAsk() {
        assertTrue(clears(BOB));
        assertNull(state.recall(BOB, now, Memory.Use.VERDICTS));

        ask(BOB, Map.of("verdict", "revoked", "keep_ms", 1000, "slots", List.of()));
        assertEquals(Verdict.REVOKED, state.recall(BOB, now, Memory.Use.CHECK));
        now += 1000;
        assertNull(state.recall(BOB, now, Memory.Use.CHECK));
    }

    @Test
    void onlyACanonicalTokenOfTheSameContextFits() {
        String text = BOB.text(); // Its payload ends with A, which has four spare bits.
        for (String odd : List.of(text.replace("A.s", "B.s"), text.replace(".s", "==.s"), text.replace("h.", "hh."),
                text + ".more", text + "\u00e9", text + "s".repeat(Memory.MAX_KEY), "h..s", "h.")) {
            assertFalse(clears(Key.ofToken(odd)), odd);
        }
        assertFalse(clears(new Key("bob 1000 2000", true, "h.", 0)));
        assertEquals(9, status().unmatched());
        assertEquals(Optional.of("tokens fit no stencil"), status().reason());
    }

    @Test
    void pagesContinueOneDownload() {
        now += 600_000;
        poll(Map.of("page", with(page(0, new byte[4], 12), "size", 12)));
        assertEquals("position=0&offset=4&id=1", header());
        poll(Map.of("page", with(with(page(4, new byte[4], 12), "size", 12), "id", 2)));
        assertEquals("position=0&offset=0", header());

        for (int offset = 0; offset < 12; offset += 4) {
            assertEquals(8, status().bytes());
            poll(Map.of("page", with(page(offset, new byte[4], 12), "size", 12)));
        }
        assertEquals(12, status().bytes());
        assertEquals("position=0", header());
    }

    @Test
    void addedTagsCauseAReloadAndThenADrop() {
        addMany(0);
        assertEquals("position=1&offset=0", header());
        assertTrue(clears(BOB));
        poll(Map.of("page", with(page(0, new byte[4], 4), "position", 1)));
        assertEquals(4, status().bytes());

        addMany(0);
        addMany(Tags.MAX_ADDED);
        assertEquals(FilterStatus.State.LOADING, status().state());
        assertEquals("offset=0", header());
    }

    @Test
    void aFilterThatIsBehindDoesNotCount() {
        answer.put("position", 5);
        poll(Map.of("from", 3, "to", 5, "added", List.of()));
        assertFalse(clears(BOB));
        poll(Map.of("from", 0, "to", 5, "added", List.of()));
        poll(Map.of("from", 0));
        assertTrue(clears(BOB));
        poll(Map.of("from", 5));
        assertEquals(FilterStatus.State.LOADING, status().state());
    }

    @Test
    void aRefusalPausesTheHeaderAndWarnsOnce() {
        poll(Map.of("page", with(page(0, new byte[8], 8), "size", Tags.MAX_BYTES + 8)));
        assertEquals(FilterStatus.State.TOO_LARGE, status().state());
        assertEquals(0, status().stencils() + status().bytes());
        assertEquals("", header());

        now += 60_000;
        poll(Map.of("unavailable", "role", "message", "no role", "retry_ms", 10));
        assertEquals(new FilterStatus(FilterStatus.State.ROLE, Optional.of("no role"), 0, 0, 0, 0), status());
        assertEquals(1, warnings.size());

        now += 10;
        poll(Map.of("page", page(0, new byte[8], 8)));
        poll(null);
        assertEquals(FilterStatus.State.UNSUPPORTED, status().state());
        assertEquals(2, warnings.size());
    }

    @Test
    void aMalformedFilterIsDropped() {
        Map<String, ?> page = page(0, new byte[8], 8);
        List<Object> filters = new ArrayList<>(List.of("text", Map.of("page", 1), Map.of("from", 0, "to", 0),
                Map.of("from", -1), Map.of("from", 0, "to", 0, "added", List.of(1)),
                Map.of("from", 0, "to", 0, "added", List.of(1L << 32, 1)), Map.of("unavailable", "role")));
        List.of(with(page, "bloom", 0), with(page, "bloom", 9), with(page, "bloom", 4), with(page, "data", "!"),
                with(page, "data", ""), with(page, "id", "1\r\nX: y"), with(with(page, "size", 4), "bloom", 4),
                page(0, cutoffs(2, 1, 9, 9), 8)).forEach(bad -> filters.add(Map.of("page", bad)));

        for (Object filter : filters) {
            poll(filter);
            assertEquals(FilterStatus.State.UNSUPPORTED, status().state(), filter.toString());
            now += 60_000;
            poll(Map.of("page", page));
            assertEquals(FilterStatus.State.ON, status().state());
        }
    }

    @Test
    void aMalformedStencilIsDropped() {
        Map<String, ?> good = stencil(PATTERN + " x");
        List<Map<String, ?>> stencils = new ArrayList<>(List.of(stencil("("), stencil(PATTERN + " y"),
                stencil("(z)?" + PATTERN + " x"), with(good, "end", 4), with(good, "end", 1), with(good, "issued", -1),
                with(good, "life", "1"), with(good, "latest", NO_CUTOFF), with(good, "tags", null),
                with(good, "hashes", null)));
        List.of(with(hash(), "tag", 1), with(hash(), "state", "00"), with(hash(), "size", 3),
                with(hash(), "parts", List.of(4)), with(hash(), "parts", List.of(-1)),
                with(hash(), "parts", List.of("x"))).forEach(bad -> stencils.add(with(good, "hashes", List.of(bad))));

        for (Map<String, ?> stencil : stencils) {
            learn(token("ann 1000 2000 x"), stencil);
            assertEquals(1, status().stencils(), stencil.toString());
        }
        learn(token("ann 1000 2000 x"), good);
        assertEquals(2, status().stencils());
    }

    @Test
    void aNodeThatMayLackAnOwnWriteGivesNoStencil() {
        now += 250;
        Filter.Request request = state.memory.filter.request(new State.Question(List.of(token("odd")), "x"), now);
        assertEquals(-1, request.example());

        answer.put("holds", false);
        learn(token("ann 1000 2000 x"), stencil(PATTERN + " x"));
        assertEquals(1, status().stencils());
    }

    @Test
    void oddTokensNeitherEvictAUsefulStencilNorPreventItsRenewal() {
        assertTrue(clears(BOB));
        for (int i = 0; i < 240; i++) {
            learn(token("ann 1000 2000 " + i), stencil(PATTERN + " " + i));
        }
        assertEquals(2, status().stencils());
        assertEquals("position=0", header(token("odd")));

        assertFalse(clears(BOB));
        assertTrue(clears(ANN));
        assertEquals("position=0&stencil=1", header(token("odd"), BOB));
    }

    @Test
    void eachReasonIsLoggedOnceIfHalfOfTheNewTokensNeedACall() {
        for (int i = 0; i < 300; i++) {
            assertEquals(i % 3 > 0, clears(token("bob " + (1000 + i) + (i % 3 > 0 ? " 2000" : " 9000"))));
        }
        assertEquals(List.of(Optional.of(Tally.LIMITED), List.of()), List.of(status().reason(), warnings));

        add(ANN_TAG, NO_CUTOFF);
        for (String payload : List.of("odd", "bob 1 9000", "ann 1000 2000", "bob 1 9000")) {
            IntStream.range(0, 100).forEach(i -> assertFalse(clears(token(payload))));
        }
        assertEquals(List.of(Tally.LIMITED, Tally.LISTED),
                warnings.stream().map(line -> line.replace("the filter clears few new tokens: ", "")).toList());
    }

    @Test
    void aTokenThatEndsAfterTheLatestAsksForANewerStencil() {
        now += 250;
        assertEquals("position=0", header(token("bob 1 2000")));
        assertEquals("position=0&stencil=0", header(token("bob 2500 3001")));
    }

    @Test
    void anOutageAsksForNoRenewal() {
        now += 60_000;
        poll(Map.of());
        state.outage.fail(false);
        assertTrue(clears(BOB));

        now += 29_999;
        assertFalse(clears(BOB));
        EvidenceTest.failAll(state);
        assertEquals(Verdict.ACTIVE, state.recallUnanswered(ANN));
        now++;
        assertNull(state.recallUnanswered(ANN));
    }

    @Test
    void aPlainStringHasAtMost512Characters() {
        String string = "\"([ !#-\\[\\]-~]{1,512})\"";
        learn(token("ann 1000 2000 \"a\"\"b\""), stencil(PATTERN + " " + string + string));
        for (int first : new int[] {1, 512, 513}) {
            for (int second : new int[] {1, 512, 513}) {
                Key key = token("bob 1000 2000 \"" + "a".repeat(first) + "\"\"" + "b".repeat(second) + "\"");
                assertEquals(first <= 512 && second <= 512, clears(key), first + " and " + second);
            }
        }
    }

    @Test
    void aMatchThatOverflowsTheStackAsks() {
        learn(token("ann 1000 2000 a"), stencil(PATTERN + " (?:a|bb){1,9000}"));
        assertTrue(clears(token("bob 1000 2000 abba")));

        CompletableFuture<Boolean> cleared = new CompletableFuture<>();
        Key deep = token("bob 1000 2000 " + "abb".repeat(2000));
        cleared.completeAsync(() -> clears(deep), task -> new Thread(null, task, "small", 64 << 10).start());
        assertFalse(cleared.join());
    }

    @Test
    void anOwnWriteIsSeenBeforeItReturns() {
        state.wrote("after", "Revoke", null);
        assertFalse(clears(BOB));
        answer.put("answers", List.of());
        new Writes(state).catchUp();
        assertTrue(clears(BOB));
    }

    @Test
    void theStatusSaysWhyThereIsNoFilter() throws IOException {
        try (FakeNode plain = new FakeNode()) {
            Revokd.Builder builder = Revokd.builder().url("http://" + plain.address()).timeout(Duration.ofSeconds(60));
            try (Revokd without = builder.build(); Revokd filtered = builder.filter(true).build();
                    Revokd alone = builder.follow(false).build()) {
                List.of(without, filtered, alone).forEach(revokd -> revokd.allow(BOB.text()));
                assertEquals(Optional.empty(), without.filterStatus());
                assertEquals(FilterStatus.State.UNSUPPORTED, filtered.filterStatus().orElseThrow().state());
                assertTrue(alone.filterStatus().orElseThrow().reason().orElseThrow().contains("follower"));
            }
        }
    }

    static Key token(String payload) {
        return Key.ofToken("h." + Base64.getUrlEncoder().withoutPadding().encodeToString(payload.getBytes(UTF_8))
                + ".s");
    }

    private boolean clears(Key key) {
        return state.recall(key, now, Memory.Use.CHECK) == Verdict.ACTIVE;
    }

    private FilterStatus status() {
        return state.memory.filter.status(now).orElseThrow();
    }

    /** Returns the parameters of a call about these tokens, or else of the follower's. */
    private String header(Key... keys) {
        State.Question question = new State.Question(List.of(keys), "", keys.length == 0 ? 1 : 0, false);
        Filter.Request request = state.memory.filter.request(question, now);
        return request == null ? "" : request.header().replace("\r\nRevokd-Filter: ", "");
    }

    private void poll(Object filter) {
        answer.put("filter", filter);
        answer.put("answers", List.of());
        state.sync(new State.Question(List.of(), "", 1, false));
    }

    private void ask(Key key, Map<String, ?> item) {
        answer.put("filter", Map.of());
        answer.put("answers", List.of(item));
        assertEquals(1, state.sync(List.of(key)).items().size());
    }

    private void learn(Key example, Map<String, ?> stencil) {
        now += 250;
        ask(example, Map.of("verdict", "active", "stencil", stencil));
    }

    private void add(long tag, long floor) {
        addAll(List.of(tag, floor));
    }

    private void addMany(long first) {
        addAll(IntStream.range(0, 2 * Tags.MAX_ADDED).mapToObj(i -> i % 2 == 0 ? first + i / 2 : NO_CUTOFF).toList());
    }

    private void addAll(List<Long> pairs) {
        long from = state.memory.position;
        answer.put("position", from + 1);
        poll(Map.of("from", from, "to", from + 1, "added", pairs));
    }

    static Map<String, ?> page(int offset, byte[] data, int bloom) {
        return Map.of("id", 1, "position", 0, "size", data.length, "bloom", bloom, "reload_ms", 600_000,
                "offset", offset, "data", Base64.getEncoder().encodeToString(data));
    }

    /** Returns an empty Bloom filter of 8 bytes, and then these tags and floors. */
    private static byte[] cutoffs(int... words) {
        ByteBuffer data = ByteBuffer.allocate(8 + 4 * words.length).order(LITTLE_ENDIAN);
        data.position(8).asIntBuffer().put(words);
        return data.array();
    }

    private static Stencil.Fit fit(int tag, long issued) {
        return new Stencil.Fit(null, issued, issued, new int[] {tag}, null);
    }

    static Map<String, ?> stencil(String pattern) {
        return Map.of("pattern", pattern, "issued", 2, "end", 3, "life", 1000, "earliest", 1000, "latest", 3000,
                "keep_ms", 300_000, "tags", List.of(), "hashes", List.of(hash()));
    }

    private static Map<String, ?> hash() {
        return Map.of("state", HashTest.STATE, "size", 0, "parts", List.of(1), "tag", ANN_TAG);
    }

    static Map<String, ?> with(Map<String, ?> object, String name, Object value) {
        Map<String, Object> copy = new HashMap<>(object);
        copy.put(name, value);
        return copy;
    }
}
