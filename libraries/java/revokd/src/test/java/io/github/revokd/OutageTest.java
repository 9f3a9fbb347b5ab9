package io.github.revokd;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.netty.channel.DefaultEventLoop;
import io.netty.util.concurrent.DefaultEventExecutor;
import io.netty.util.concurrent.EventExecutor;
import java.io.IOException;
import java.time.Duration;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Executor;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicLong;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import reactor.core.scheduler.Scheduler;
import reactor.core.scheduler.Schedulers;

/** Waiting for the end of an outage, as far as the conformance scripts do not reach. */
@Timeout(value = 100, threadMode = Timeout.ThreadMode.SEPARATE_THREAD)
class OutageTest {
    private final AtomicLong time = new AtomicLong();
    private final Scheduler reactor = Schedulers.newSingle("worker", true);
    private final EventExecutor netty = new DefaultEventLoop();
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
        reactor.dispose();
        netty.shutdownGracefully(0, 0, TimeUnit.SECONDS);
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

    @ParameterizedTest
    @ValueSource(strings = {"reactor", "netty"})
    void aBlockingCallOnAnEventLoopMakesOneAttemptInAYoungOutage(String loop) {
        node.available = false;
        runOn(loop, () -> {
            assertEquals(Verdict.Kind.UNKNOWN, revokd.check("a.b.c").kind());
            assertEquals(Verdict.Kind.UNKNOWN, revokd.checkNow("a.b.c").kind());
            assertThrows(RevokdException.Unknown.class, () -> revokd.rotate("a.b.c"));
            assertThrows(RevokdException.Unavailable.class, () -> revokd.logout("a.b.c"));
        });
        assertEquals(1, revokd.status().calls(), "calls of /v1/sync");
        assertEquals(3, node.writes.size(), "other calls");
    }

    @ParameterizedTest
    @ValueSource(strings = {"reactor", "netty"})
    void aBlockingCallOnAnEventLoopWorksWithAHealthyNode(String loop) {
        node.fresh = 30_000;
        runOn(loop, () -> {
            revokd.allow("a.b.c");
            assertEquals("revoked", revokd.logout("a.b.c").outcome());
        });
    }

    @Test
    void anAsyncCheckFromAnEventLoopStillWaits() {
        CompletableFuture<Verdict> check = CompletableFuture.supplyAsync(
                () -> revokd.checkAsync("a.b.c", null), reactor::schedule).join();
        while (revokd.status().calls() < 2 && !check.isDone()) {
            Clock.sleep(5); // between polls
        }
        node.fresh = 30_000;
        assertEquals(Verdict.ACTIVE, check.join());
    }

    @Test
    void threadsForBlockingWorkAreNoEventLoops() {
        Scheduler elastic = Schedulers.newBoundedElastic(1, 1, "reactor-http-nio", 1, true);
        EventExecutor executor = new DefaultEventExecutor();
        assertFalse(CompletableFuture.supplyAsync(Threads::onEventLoop, elastic::schedule).join(), "Reactor");
        assertFalse(CompletableFuture.supplyAsync(Threads::onEventLoop, executor).join(), "Netty");
        elastic.dispose();
        executor.shutdownGracefully(0, 0, TimeUnit.SECONDS);
    }

    @Test
    void onAnEventLoopTheFirstAnswerToAWriteHasLittleTime() {
        Settings settings = new Settings(Url.parse("http://" + node.address(), null), null, 0, false, 0, 0, 1000, 0,
                5000, false, Filter.Mode.OFF, new Clock(), null);
        runOn("reactor", () -> {
            Deadline usual = Deadline.in(12_000);
            Attempts limit = new Attempts(new State(settings, lost -> { }), usual);
            assertEquals(3000, limit.first(usual, true).left(), "the last node");
            assertEquals(1500, limit.first(usual, false).left(), "another node");
            assertFalse(limit.old, "a node that has answered keeps its usual time");
        });
    }

    private void runOn(String loop, Runnable calls) {
        Executor executor = loop.equals("netty") ? netty : reactor::schedule;
        Threads.join(CompletableFuture.runAsync(calls, executor));
    }
}
