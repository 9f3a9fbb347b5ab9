package io.github.revokd;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.time.Duration;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicLong;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

/** Waiting for the end of an outage, as far as the conformance scripts do not reach. */
@Timeout(value = 100, threadMode = Timeout.ThreadMode.SEPARATE_THREAD)
class OutageTest {
    private final AtomicLong time = new AtomicLong();
    private FakeNode node;
    private Revokd revokd;

    @BeforeEach
    void start() throws IOException {
        node = new FakeNode();
        node.fresh = 0;
        revokd = Revokd.builder().url("http://" + node.address()).follow(false).timeout(Duration.ofSeconds(300))
                .build(new Clock(time::get, time::get), true);
    }

    @AfterEach
    void stop() {
        node.close();
    }

    @Test
    void closeEndsAWaitingCheck() {
        CompletableFuture<Verdict> check = revokd.checkAsync("a.b.c", null);
        while (revokd.status().calls() < 2) {
            Clock.sleep(5); // between polls
        }
        assertFalse(check.isDone());
        revokd.close();
        assertTrue(assertThrows(RevokdException.Unknown.class, check.join()::allow).temporary());
    }

    @Test
    void aRotationIsNotRepeatedAfterHalfItsGrace() {
        node.confirms = false;
        node.fresh = 30_000;
        node.onSync = () -> time.set(150_000);
        assertThrows(RevokdException.Unknown.class, () -> revokd.rotate("a.b.c", Duration.ofSeconds(300)));
        assertEquals(1, node.writes.size());
    }

    @Test
    void aRowIsReadWithoutWaiting() {
        Rows<String> rows = new Rows<>(revokd);
        rows.get("key", null, key -> Optional.of(new Rows.Row<>("old", Map.of("api_key_id", 7))));
        assertEquals(Optional.empty(), rows.get("key", null, key -> Optional.empty()));
    }
}
