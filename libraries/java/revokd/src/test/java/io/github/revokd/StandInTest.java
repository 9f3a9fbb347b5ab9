package io.github.revokd;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.CompletionException;
import java.util.concurrent.atomic.AtomicInteger;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;

/** What the test double relies on. */
class StandInTest {
    private final Fake fake = new Fake();

    /** Any write revokes all tokens. */
    private static final class Fake extends StandIn {
        String verdict = "active";
        boolean down;
        int calls;

        @Override
        Response post(String path, String headers, String json) throws IOException {
            calls++;
            if (down) {
                throw new IOException("an outage");
            }
            if (json.contains("unheard")) {
                throw new UnsupportedOperationException("not imitated");
            }
            verdict = path.equals("/v1/sync") ? verdict : "revoked";
            List<?> answers = Json.list(Json.object(json).get("tokens")).stream()
                    .map(token -> Map.of("verdict", verdict, "keep_ms", 300_000, "slots", List.of())).toList();
            return new Response(200, "", Json.write(Map.of("run", "r", "position", 0, "changed", List.of(),
                    "fresh_ms", 30_000, "holds", true, "answers", answers, "outcome", "OUTCOME_REVOKED")));
        }

        @Override
        long millis() {
            return 0;
        }

        @Override
        void waitUntil(long millis) { }
    }

    @AfterEach
    void stop() {
        StandIn.all = null;
    }

    @Test
    void earlierClientsAndTheirRowsBeginAfreshWithEachStandIn() throws IOException {
        try (FakeNode node = new FakeNode(); Revokd revokd = Revokd.builder().url("http://" + node.address())
                .follow(false).timeout(Duration.ofSeconds(120)).build()) {
            Rows<Integer> rows = new Rows<>(revokd);
            AtomicInteger reads = new AtomicInteger();
            for (int test = 1; test <= 2; test++) {
                StandIn.all = new Fake();
                for (int i = 0; i < 2; i++) {
                    assertEquals(Optional.of(test), rows.get("key", null,
                            key -> Optional.of(new Rows.Row<>(reads.incrementAndGet(), Map.of("api_key_id", 7)))));
                }
                AtomicInteger callbacks = new AtomicInteger();
                revokd.onRevoked("a.b.c", callbacks::incrementAndGet);
                assertEquals(0, callbacks.get());
                revokd.logout("a.b.c");
                assertEquals(List.of(1, Verdict.REVOKED), List.of(callbacks.get(), revokd.check("a.b.c")));
            }
            StandIn.all = null;
            assertEquals(Verdict.ACTIVE, revokd.check("a.b.c"));
            assertEquals(1, node.judged.get());
        }
    }

    @Test
    void anOutageBeginsAndEndsAtOnce() {
        Revokd revokd = Revokd.builder().build(fake);
        revokd.allow("a.b.c");
        fake.down = true;
        assertThrows(RevokdException.Unknown.class, () -> revokd.allow("a.b.c"));
        assertThrows(RevokdException.Unavailable.class, () -> revokd.logout("a.b.c"));
        assertThrows(RevokdException.Unavailable.class, revokd::ready);
        fake.down = false;
        assertTrue(revokd.allowAsync("a.b.c").isDone());
        assertEquals(5, fake.calls);
        assertFalse(revokd.status().following());
        assertEquals(List.of(2L, 1L), List.of(revokd.status().verdicts().get(Verdict.Kind.ACTIVE),
                revokd.status().verdicts().get(Verdict.Kind.UNKNOWN)));
    }

    @Test
    void whatIsNotImitatedReachesTheCaller() {
        Revokd revokd = Revokd.builder().build(fake);
        for (Runnable call : List.<Runnable>of(
                () -> revokd.check("a.unheard.c"), () -> revokd.check("a.b.c", "unheard"),
                () -> revokd.checkClaims(Map.of("unheard", 1), null, null), () -> revokd.blockUser("unheard"),
                () -> revokd.rotate("a.unheard.c"))) {
            assertThrows(UnsupportedOperationException.class, call::run);
        }
        assertInstanceOf(UnsupportedOperationException.class,
                assertThrows(CompletionException.class, revokd.checkAsync("a.unheard.c", null)::join).getCause());
    }

    @Test
    void aClientWithoutAUsableUrlAcceptsNothingAfterTheTest() {
        for (Revokd.Builder builder : List.of(Revokd.builder().url(""), Revokd.builder().url("${REVOKD_URL}"),
                Revokd.builder().urlFile(Path.of("no-such-file")),
                Revokd.builder().url("https://127.0.0.1:1").caFile(Path.of("no-such-file")))) {
            StandIn.all = fake;
            Revokd revokd = builder.build();
            revokd.allow("a.b.c");
            StandIn.all = null;
            assertTrue(revokd.check("a.b.c").hint().contains("no URL"));
            assertThrows(IllegalArgumentException.class, builder::build);
        }
    }
}
