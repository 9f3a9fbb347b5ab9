package io.github.revokd;

import static java.nio.charset.StandardCharsets.US_ASCII;

import java.io.IOException;
import java.io.UncheckedIOException;
import java.lang.management.ManagementFactory;
import java.lang.management.ThreadMXBean;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Deque;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Queue;
import java.util.UUID;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.function.Consumer;
import java.util.function.Supplier;
import java.util.stream.Stream;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.util.FileSystemUtils;
import redis.clients.jedis.Jedis;

/** The Java library beside Redis. bench/libraries.go runs it, and explains arguments and output. */
public final class Bench {
    static final int CONNECTIONS = 16;

    private static final int REQUESTS_PER_TOKEN = 50;

    private Bench() { }

    public static void main(String[] args) throws IOException {
        Path directory = Files.createTempDirectory("bench");
        int port = Program.freePort();
        List<String> command = List.of("redis-server", "--bind", "127.0.0.1", "--port", "" + port, "--save", "");
        try (Node node = Node.in(directory, false); Program redis = new Program(directory, port, command, Map.of())) {
            node.start();
            redis.start();
            try (Revokd revokd = node.client().build()) { // Three kinds of revocations are in force.
                revokd.revoke(Node.sign());
                revokd.revokeSession(Node.sign());
                revokd.revokeUser(UUID.randomUUID().toString());
            }
            double seconds = Double.parseDouble(args[1]);
            switch (args[0]) {
                case "checks" -> checks(seconds, node, port);
                case "requests" -> requests(seconds, List.of(args).subList(2, args.length), node, port);
                default -> throw new IllegalArgumentException("there is no part " + args[0]);
            }
        } finally {
            FileSystemUtils.deleteRecursively(directory);
        }
    }

    private static void checks(double seconds, Node node, int port) {
        try (Revokd revokd = node.client().build(); Jedis redis = new Jedis("127.0.0.1", port)) {
            measure(seconds, () -> {
                List<String> keys = Stream.generate(() -> UUID.randomUUID().toString()).limit(2000).toList();
                List<String> tokens = tokens(2000);
                // Each request brings a new string, which the library has to compare.
                List<String> seen = tokens.stream().limit(1000).map(token -> new String(token.toCharArray())).toList();
                return Map.of("get", cost(redis::get, keys, 1), "new", cost(revokd::allow, tokens, 1),
                        "known", cost(revokd::allow, seen, 100));
            });
        }
    }

    /** The applications share a JVM, so that all run on the same compiled code. */
    private static void requests(double seconds, List<String> guards, Node node, int port) {
        Map<String, ConfigurableApplicationContext> apps = new LinkedHashMap<>();
        try {
            guards.forEach(guard -> apps.put(guard, switch (guard) {
                case "redis" -> Application.start(Application.WITHOUT_REVOKD, "--denylist=" + port);
                case "revokd" -> Application.start("--revokd.url=" + node.url, "--revokd.remember=0");
                case "once" -> Application.start("--revokd.url=" + node.url, "--revokd.remember=10");
                case "none" -> Application.start(Application.WITHOUT_REVOKD, "--denylist=0");
                default -> throw new IllegalArgumentException("there is no guard " + guard);
            }));
            Deque<String> inUse = new ArrayDeque<>(tokens(REQUESTS_PER_TOKEN));
            measure(seconds, () -> {
                List<String> requests = new ArrayList<>();
                for (String token : tokens(16)) { // With each login the oldest goes, and all others make a request.
                    inUse.removeLast();
                    inUse.addFirst(token);
                    requests.addAll(inUse);
                }
                Map<String, Double> figures = new LinkedHashMap<>();
                apps.forEach((name, app) -> figures.put(
                        name, rate(app.getEnvironment().getProperty("local.server.port", Integer.class), requests)));
                return figures;
            });
        } finally {
            apps.values().forEach(ConfigurableApplicationContext::close);
        }
    }

    /** Returns the microseconds of all threads for a call. The JIT and the collector are left out. */
    private static double cost(Consumer<String> call, List<String> arguments, int times) {
        long began = processorTime();
        for (int i = 0; i < times; i++) {
            arguments.forEach(call);
        }
        return (processorTime() - began) / 1e3 / times / arguments.size();
    }

    private static long processorTime() {
        ThreadMXBean threads = ManagementFactory.getThreadMXBean();
        return Arrays.stream(threads.getAllThreadIds()).map(threads::getThreadCpuTime).sum();
    }

    private static double rate(int port, List<String> tokens) {
        Queue<String> left = new ConcurrentLinkedQueue<>(tokens);
        long began = System.nanoTime();
        Stream.generate(() -> CompletableFuture.runAsync(() -> load(port, left), task -> new Thread(task).start()))
                .limit(CONNECTIONS).toList().forEach(CompletableFuture::join);
        return tokens.size() * 1e9 / (System.nanoTime() - began);
    }

    private static void load(int port, Queue<String> tokens) {
        long deadline = Clock.steady() + Program.PATIENCE;
        Connection connection = new Connection();
        try {
            connection.open(new Url.Address("127.0.0.1", port), null, deadline);
            for (String token = tokens.poll(); token != null; token = tokens.poll()) {
                String request = "GET /me HTTP/1.1\r\nHost: app\r\nAuthorization: Bearer " + token + "\r\n\r\n";
                Response response = connection.call(request.getBytes(US_ASCII), deadline);
                if (response.status() != 200) {
                    throw new IOException(response.refusal());
                }
            }
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        } finally {
            connection.close();
        }
    }

    /** Repeats a round, which returns its figures. Two thirds of the time are for the compiler. */
    private static void measure(double seconds, Supplier<Map<String, Double>> round) {
        for (long end = Clock.steady() + (long) (667 * seconds); Clock.steady() < end;) {
            round.get();
        }
        long end = Clock.steady() + (long) (333 * seconds);
        do {
            round.get().forEach((name, value) -> System.out.println(name + " " + value));
        } while (Clock.steady() < end);
    }

    /** Returns tokens of about 500 bytes. */
    private static List<String> tokens(int count) {
        return Stream.generate(() -> Node.sign(Map.of("scope", "x".repeat(130)))).limit(count).toList();
    }
}
