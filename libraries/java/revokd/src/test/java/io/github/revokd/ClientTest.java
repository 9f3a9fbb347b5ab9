package io.github.revokd;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.sun.net.httpserver.HttpExchange;
import com.sun.net.httpserver.HttpServer;
import java.io.IOException;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.ServerSocket;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.atomic.AtomicLong;
import java.util.stream.IntStream;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.io.TempDir;

/** The client against a stub, which revokes the tokens that have "revoked" in their payload. */
@Timeout(value = 300, threadMode = Timeout.ThreadMode.SEPARATE_THREAD)
class ClientTest {
    private final List<String> requests = new CopyOnWriteArrayList<>();
    private final List<Integer> ports = new CopyOnWriteArrayList<>(); // one for each request
    private final AtomicLong time = new AtomicLong();
    private volatile CompletableFuture<Void> gate = CompletableFuture.completedFuture(null);
    private HttpServer stub;
    private String address;

    @BeforeEach
    void start() throws IOException {
        stub = HttpServer.create(new InetSocketAddress("127.0.0.1", 0), 200);
        stub.createContext("/", this::answer);
        stub.start();
        address = "127.0.0.1:" + stub.getAddress().getPort();
    }

    @AfterEach
    void stop() {
        stub.stop(0);
    }

    @Test
    void noUsableSecretTravels() {
        Revokd revokd = build(settings());
        for (String token : List.of("", "opaque", "a.b", "a.b.c.d.e", "a.\u00e9.c", "a." + "b".repeat(70_000) + ".c")) {
            assertEquals("malformed", revokd.check(token).cause());
            assertThrows(RevokdException.Unknown.class, () -> revokd.rotate(token));
        }
        assertEquals("claim", revokd.checkClaims(Map.of("sub", 1e17), null, null).cause());
        assertEquals(List.of(), requests);
        revokd.allow("a.b.signature");
        assertFalse(requests.get(0).contains("signature"));
    }

    @Test
    void tokensWithOneHashKeepTheirOwnVerdicts() {
        Revokd revokd = build(settings());
        gate = new CompletableFuture<>();
        List<String> tokens =
                IntStream.range(0, 300).mapToObj(i -> i + (i % 3 == 0 ? ".revoked." : ".b.") + "c".repeat(43)).toList();
        List<CompletableFuture<Verdict>> checks = tokens.stream().map(token -> revokd.checkAsync(token, null)).toList();
        gate.complete(null);
        for (int i = 0; i < tokens.size(); i++) {
            Verdict want = i % 3 == 0 ? Verdict.REVOKED : Verdict.ACTIVE;
            assertEquals(List.of(want, want), List.of(checks.get(i).join(), revokd.check(tokens.get(i))));
        }
        assertEquals(300, revokd.status().hits());
    }

    @Test
    void checksOfOneTokenShareACall() {
        Revokd revokd = build(settings());
        gate = new CompletableFuture<>();
        List<CompletableFuture<Void>> checks =
                IntStream.range(0, 50).mapToObj(i -> revokd.allowAsync("a.b.c")).toList();
        checks.get(0).cancel(true);
        gate.complete(null);
        checks.subList(1, 50).forEach(CompletableFuture::join);
        assertEquals(1, requests.size());
    }

    /** An interrupt closes the socket of a virtual thread. Here the stub cuts the call instead. */
    @Test
    void anInterruptIsNoOutage() {
        Revokd revokd = build(settings());
        revokd.allow("a.b.c");
        time.addAndGet(3000);
        gate = CompletableFuture.failedFuture(new IllegalStateException("cut"));
        Thread.currentThread().interrupt();
        assertEquals(Verdict.Kind.UNKNOWN, revokd.check("a.b.c").kind());
        assertTrue(Thread.interrupted());
        gate = CompletableFuture.completedFuture(null);
        revokd.allow("a.new.c");
    }

    @Test
    void aStaleNodeBesideASilentOneStartsTheRest() throws IOException {
        HttpServer stale = otherRun(0);
        try {
            Revokd revokd = build(settings().url("http://127.0.0.1:" + stale.getAddress().getPort() + "," + address));
            gate = CompletableFuture.failedFuture(new IllegalStateException("cut"));
            assertEquals("stale", revokd.check("a.b.c").cause());
            gate = CompletableFuture.completedFuture(null);
            assertEquals("unanswered", revokd.check("a.b.c").cause());
            time.addAndGet(501);
            revokd.allow("a.b.c");
        } finally {
            stale.stop(0);
        }
    }

    @Test
    void aFailoverKeepsItsConnection() throws IOException {
        HttpServer first = otherRun(30_000);
        Revokd revokd = build(settings().url("http://127.0.0.1:" + first.getAddress().getPort() + "," + address));
        try {
            revokd.allow("a.b.c");
        } finally {
            first.stop(0);
        }
        IntStream.range(0, 3).forEach(i -> revokd.allow("a.new." + i));
        assertEquals(List.of(ports.get(0), ports.get(0), ports.get(0)), ports);
    }

    @Test
    void memoryIsBounded() {
        Revokd revokd = build(settings().memory(5000));
        IntStream.range(0, 20).forEach(i -> revokd.allow("a." + "b".repeat(500) + "." + i));
        assertTrue(revokd.status().memory() <= 5000 && revokd.status().remembered() == 6, revokd.status().toString());
    }

    @Test
    void aSecretInPlaceOfItsFileIsNotRepeated() {
        for (String name : List.of("hunter2", "https://app:hunter2@a")) {
            var settings = settings().url("").urlFile(Path.of(name));
            String message = assertThrows(IllegalArgumentException.class, () -> build(settings)).getMessage();
            assertEquals("urlFile: cannot be read: java.nio.file.NoSuchFileException", message);
        }
    }

    @Test
    void aNewTokenInTheFileCounts(@TempDir Path directory) throws IOException {
        Path file = Files.writeString(directory.resolve("url"), "http://old@" + address);
        Revokd revokd = build(settings().url("").urlFile(file));
        for (String text : List.of("http://old@" + address, "http://new@" + address, "cut off")) {
            Files.writeString(file, text);
            revokd.allow("a.b." + time.addAndGet(5001));
        }
        assertEquals(List.of("old", "new", "new"), requests.stream().map(text -> text.substring(7, 10)).toList());
    }

    @Test
    void aRowIsReadWhileNoNodeAnswers() {
        Rows<Long> rows = new Rows<>(build(settings()));
        AtomicLong reads = new AtomicLong();
        Rows.Loader<Long, RuntimeException> load =
                key -> Optional.of(new Rows.Row<>(reads.incrementAndGet(), Map.of("api_key_id", 7)));
        assertEquals(List.of(1L, 1L), List.of(rows.get("KEY", null, load).get(), rows.get("KEY", null, load).get()));
        assertFalse(requests.toString().contains("KEY"));
        stub.removeContext("/");
        time.addAndGet(31_000);
        assertEquals(List.of(2L, 3L), List.of(rows.get("KEY", null, load).get(), rows.get("KEY", null, load).get()));
    }

    @Test
    void aRenewalGoesOnToANodeWithAMajority() throws IOException {
        HttpServer parted = HttpServer.create(new InetSocketAddress("127.0.0.1", 0), 1);
        parted.createContext(Writes.SERVICE + "Rotate", call -> send(call, 503, "{\"code\":\"unavailable\"}"));
        parted.createContext("/", call ->
                send(call, 200, "{\"verdict\":\"VERDICT_UNKNOWN\",\"unknownCause\":\"stale\"}"));
        parted.start();
        stub.createContext(Writes.SERVICE, call -> send(call, 200, "{\"verdict\":\"VERDICT_ACTIVE\","
                + "\"outcome\":\"ROTATION_REPEATED\",\"next\":{\"sid\":\"s\",\"gen\":1}}"));
        try {
            String url = "http://127.0.0.1:" + parted.getAddress().getPort();
            Revokd alone = build(settings().url(url));
            assertThrows(RevokdException.Unknown.class, () -> alone.rotate("a.b.c"));
            assertThrows(RevokdException.Unknown.class, () -> alone.allowNow("a.b.c"));
            Revokd both = build(settings().url(url + "," + address));
            assertEquals(new Next("s", 1, 0), both.rotate("a.b.c", Duration.ofSeconds(300)));
            assertEquals(new Next("s", 1, 0), both.rotate("a.b.c", Duration.ofDays(400)));
            assertEquals(Verdict.ACTIVE, both.checkNow("a.b.c"));
        } finally {
            parted.stop(0);
        }
    }

    @Test
    void aNodeThatDoesNotReadEndsALargeWrite() throws IOException {
        try (ServerSocket silent = new ServerSocket(0, 1, InetAddress.getByName("127.0.0.1"))) {
            Revokd revokd = build(settings().url("http://127.0.0.1:" + silent.getLocalPort())
                    .timeout(Duration.ofMillis(30)));
            assertThrows(RevokdException.Unavailable.class, () -> revokd.revoke("a".repeat(16 << 20)));
        }
    }

    @Test
    void mistakesAreRefusedBeforeAnyCall() {
        Revokd revokd = build(settings());
        for (Runnable mistake : List.<Runnable>of(
                () -> revokd.revokeUser(null), () -> revokd.blockUser(""), () -> Who.user("a").inTenant(""),
                () -> Write.match(Map.of()), () -> Write.match(Map.of("id", List.of())),
                () -> Write.of("Check", Map.of()), () -> revokd.rotate("a.b.c", Duration.ofDays(400).plusMillis(1)),
                () -> revokd.rotate("a.b.c", Duration.ofMillis(999)), () -> settings().timeout(Duration.ZERO),
                () -> settings().maxLag(Duration.ofDays(1)), () -> settings().caFile(Path.of("ca.pem")).build())) {
            assertThrows(IllegalArgumentException.class, mistake::run);
        }
        assertEquals(400, assertThrows(RevokdException.Refused.class, () -> revokd.revoke(null)).status());
        assertEquals(List.of(), requests);
    }

    private Revokd.Builder settings() {
        return Revokd.builder().url("http://" + address).follow(false).maxLag(Duration.ofMillis(2500))
                .timeout(Duration.ofSeconds(120));
    }

    private Revokd build(Revokd.Builder settings) {
        return settings.build(new Clock(time::get, time::get));
    }

    /** Starts a second stub, which calls one token active. */
    private static HttpServer otherRun(int fresh) throws IOException {
        HttpServer server = HttpServer.create(new InetSocketAddress("127.0.0.1", 0), 1);
        server.createContext("/", call -> send(call, 200, Json.write(Map.of("run", "other", "position", 0,
                "changed", List.of(), "fresh_ms", fresh, "answers", List.of(Map.of("verdict", "active"))))));
        server.start();
        return server;
    }

    private void answer(HttpExchange call) throws IOException {
        String body = new String(call.getRequestBody().readAllBytes(), UTF_8);
        requests.add(call.getRequestHeaders().getFirst("Authorization") + " " + body);
        ports.add(call.getRemoteAddress().getPort());
        gate.join();
        List<?> answers = Json.list(Json.object(body).get("tokens")).stream().map(token -> Map.of(
                "verdict", token.toString().contains("revoked") ? "revoked" : "active",
                "keep_ms", 300_000, "slots", List.of(1))).toList();
        send(call, 200, Json.write(
                Map.of("run", "r", "position", 0, "changed", List.of(), "fresh_ms", 30_000, "answers", answers)));
    }

    private static void send(HttpExchange call, int status, String body) throws IOException {
        call.sendResponseHeaders(status, body.length());
        call.getResponseBody().write(body.getBytes(UTF_8));
        call.close();
    }
}
