package io.github.revokd;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Arrays;
import java.util.Base64;
import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;

/** The filter reads what a node writes. libraries/conformance/README.md has the format of the vectors. */
class FilterVectorsTest {
    private static Map<?, ?> vectors;

    @BeforeAll
    static void read() throws IOException {
        Path file = Path.of(System.getProperty("basedir"), "../../conformance/filter.json");
        vectors = Json.object(Files.readString(file));
    }

    @Test
    void aTagIsInTheBloomFilterWithAllItsBitsAndNoFewer() {
        for (Map<?, ?> probe : items(vectors, "probes")) {
            assertFalse(passes(bloom(probe, null), probe, 0), probe.toString());
            for (Object bit : Json.list(probe.get("bits"))) {
                assertTrue(passes(bloom(probe, bit), probe, 0), probe + " without " + bit);
            }
        }
    }

    @Test
    void thePagesGiveEachTagItsFloor() {
        Tags tags = load(items(vectors, "pages"));
        for (Map<?, ?> one : items(vectors, "floors")) {
            long floor = (Long) one.get("floor");
            assertTrue(floor == Tags.MAX_UNSIGNED || passes(tags, one, floor), one + " at its floor");
            assertTrue(floor == 0 || !passes(tags, one, floor - 1), one + " below its floor");
        }
    }

    @Test
    void aStencilReadsTheTimesAndTheTagsOfTheTokensThatFit() {
        for (Map<?, ?> layout : items(vectors, "stencils")) {
            Stencil stencil = new Stencil(Json.map(layout.get("stencil")), key(layout.get("example")), 0, 0);
            for (Map<?, ?> one : items(layout, "tokens")) {
                Key key = key(one.get("token"));
                Stencil.Fit fit = stencil.hasContext(key) ? stencil.fit(key, key.payload()) : null;
                assertEquals(one.get("reading"), reading(fit), layout.get("name") + ": " + one.get("name"));
            }
        }
    }

    @Test
    void aTokenIsClearedOnlyIfItFitsAndPasses() throws IOException {
        for (Map<?, ?> layout : items(vectors, "stencils")) {
            Filter filter = new Memory(1 << 20, "r", new Filter.Shared(state())).filter;
            for (Map<?, ?> said : items(vectors, "filter")) {
                filter.take(answer(said, List.of()), new Filter.Request("", -1), List.of(), 0, 0);
            }
            Answer taught = answer(Map.of(), List.of(Map.of("verdict", "active", "stencil", layout.get("stencil"))));
            filter.take(taught, new Filter.Request("", 0), List.of(key(layout.get("example"))), 0, 0);

            for (Map<?, ?> one : items(layout, "tokens")) {
                long now = 1000 * (Long) one.get("age");
                Stencil.Fit fit = filter.clear(key(one.get("token")), null, now, now, false);
                String name = layout.get("name") + ": " + one.get("name");
                assertEquals(one.get("outcome").equals("cleared"), fit != null, name);
                assertEquals(List.of("cleared", "ahead").contains(one.get("outcome")),
                        filter.clear(key(one.get("token")), null, now, now, true) != null, name + " in an outage");
            }
        }
    }

    private static State state() {
        return new State(Settings.withoutUrl(), write -> { });
    }

    private static List<? extends Map<?, ?>> items(Map<?, ?> object, String name) {
        List<?> list = Json.list(object.get(name));
        assertFalse(list.isEmpty(), name);
        return list.stream().map(Json::map).toList();
    }

    private static Key key(Object said) {
        Map<?, ?> token = Json.map(said);
        return token.get("signed") instanceof String signed ? Key.ofToken(signed + ".signature")
                : new Key(Json.text(token.get("payload")), true, (String) token.get("key_id"), 0);
    }

    private static Tags load(List<? extends Map<?, ?>> pages) {
        Tags tags = new Tags(pages.get(0), 0);
        for (Map<?, ?> page : pages) {
            assertTrue(!tags.complete() && tags.append(page));
        }
        assertTrue(tags.complete());
        return tags;
    }

    /** Returns a Bloom filter with the bits of a probe, but for one. That may be null. */
    private static Tags bloom(Map<?, ?> probe, Object omitted) {
        long size = (Long) probe.get("bloom");
        byte[] data = new byte[(int) size];
        for (Object bit : Json.list(probe.get("bits"))) {
            int at = ((Long) bit).intValue();
            data[at / 8] |= (byte) (bit.equals(omitted) ? 0 : 1 << at % 8);
        }
        return load(List.of(Map.of("id", 1L, "position", 0L, "size", size, "bloom", size, "reload_ms", 1L,
                "offset", 0L, "data", Base64.getEncoder().encodeToString(data))));
    }

    private static boolean passes(Tags tags, Map<?, ?> vector, long issued) {
        return tags.pass(new Stencil.Fit(null, issued, issued, new int[] {Tags.tag(vector.get("tag"))}, null));
    }

    private static Map<String, ?> reading(Stencil.Fit fit) {
        return fit == null ? null : Map.of("issued", fit.issued(), "end", fit.end(),
                "tags", Arrays.stream(fit.tags()).mapToObj(Integer::toUnsignedLong).toList());
    }

    private static Answer answer(Map<?, ?> filter, List<?> answers) throws IOException {
        String body = Json.write(Map.of("run", "r", "position", 0, "changed", List.of(), "fresh_ms", 30_000,
                "holds", true, "filter", filter, "answers", answers));
        return Answer.read(new Response(200, "", body), answers.size(), "r", 0);
    }
}
