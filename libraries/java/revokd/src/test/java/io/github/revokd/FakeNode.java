package io.github.revokd;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.sun.net.httpserver.HttpExchange;
import com.sun.net.httpserver.HttpServer;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.UUID;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.atomic.AtomicInteger;

/** A node on loopback that gives every token one verdict, and calls every refresh token reused. It holds its writes. */
final class FakeNode implements AutoCloseable {
    final List<String> writes = new CopyOnWriteArrayList<>(); // the method, a blank and the body
    final Set<Object> held = ConcurrentHashMap.newKeySet();
    final AtomicInteger judged = new AtomicInteger();
    final List<String> polls = new CopyOnWriteArrayList<>(); // the ids of their leases
    final List<String> released = new CopyOnWriteArrayList<>();
    final Map<String, Object> says = new ConcurrentHashMap<>(); // members that replace those of an answer
    volatile Object waitMillis; // of the latest poll
    volatile String name; // of the latest poll
    volatile String verdict = "active";
    volatile CompletableFuture<Void> pollGate = CompletableFuture.completedFuture(null);
    volatile int fresh = 30_000;
    volatile boolean lagging;
    volatile boolean available = true; // for all calls but those of /v1/sync
    volatile boolean refuses; // the same calls, as invalid
    volatile boolean confirms = true;
    volatile boolean keeps = true;
    volatile CompletableFuture<Void> writeGate = CompletableFuture.completedFuture(null);
    volatile Runnable onSync = () -> { };
    volatile Runnable onCheck = () -> { }; // only for calls with tokens

    private final HttpServer server = HttpServer.create(new InetSocketAddress("127.0.0.1", 0), 100);

    FakeNode() throws IOException {
        server.setExecutor(Threads.pool("fake-node"));
        server.createContext("/v1/sync", this::sync);
        server.createContext(Writes.SERVICE, this::write);
        server.start();
    }

    String address() {
        return "127.0.0.1:" + server.getAddress().getPort();
    }

    @Override
    public void close() {
        server.stop(0);
    }

    private void sync(HttpExchange call) throws IOException {
        Map<?, ?> request = Json.object(new String(call.getRequestBody().readAllBytes(), UTF_8));
        onSync.run();
        if (!Json.list(request.get("tokens")).isEmpty()) {
            onCheck.run();
        }
        Map<String, ?> item =
                Map.of("verdict", verdict, "cause", "unanswered", "keep_ms", 300_000, "slots", List.of(1));
        List<?> answers = Json.list(request.get("tokens")).stream().map(token -> item).toList();
        judged.addAndGet(answers.size());
        Optional.ofNullable(call.getRequestHeaders().getFirst("Revokd-Release")).ifPresent(released::add);
        String lease = call.getRequestHeaders().getFirst("Revokd-Lease");
        if (lease != null) {
            waitMillis = request.get("wait_ms");
            name = call.getRequestHeaders().getFirst("Revokd-Name");
            polls.add(lease);
            pollGate.join();
            Clock.sleep(10); // A real node holds a poll too, or its follower would spin.
        }

        Map<String, Object> answer = new HashMap<>(Map.of("run", address(), "position", 0, "changed", List.of(),
                "fresh_ms", fresh, "lagging", lagging, "holds", held.containsAll(Json.list(request.get("after"))),
                "answers", answers));
        answer.putAll(says);
        if (lease != null && answer.get("run").equals(request.get("run")) && !says.containsKey("no_quorum")) {
            answer.putIfAbsent("lease_ms", 2500);
        }
        send(call, 200, answer);
    }

    private void write(HttpExchange call) throws IOException {
        String method = call.getRequestURI().getPath().substring(Writes.SERVICE.length());
        writes.add(method + " " + new String(call.getRequestBody().readAllBytes(), UTF_8));
        writeGate.join();
        if (!available) {
            send(call, 503, Map.of("code", "unavailable"));
            return;
        }
        if (refuses) {
            send(call, 400, Map.of("code", RevokdException.Refused.INVALID));
            return;
        }
        String after = UUID.randomUUID().toString().repeat(10); // Six of them do not fit into one call.
        if (keeps) {
            held.add(after);
        }
        call.getResponseHeaders().set(Revokd.AFTER, after);
        if (confirms) {
            send(call, 200, Map.of("outcome", method.equals("Rotate") ? "ROTATION_REUSED" : "OUTCOME_REVOKED"));
        } else {
            send(call, 504, Map.of("details", List.of(Map.of("debug", Map.of("kind", "ack")))));
        }
    }

    private static void send(HttpExchange call, int status, Map<String, ?> answer) throws IOException {
        byte[] body = Json.write(answer).getBytes(UTF_8);
        call.getResponseHeaders().set("Connection", "close"); // The server is slow on a connection that is used again.
        call.sendResponseHeaders(status, body.length);
        call.getResponseBody().write(body);
        call.close();
    }
}
