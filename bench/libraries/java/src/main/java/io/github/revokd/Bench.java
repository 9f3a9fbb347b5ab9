package io.github.revokd;

import static java.nio.charset.StandardCharsets.US_ASCII;

import java.io.IOException;
import java.io.UncheckedIOException;
import java.lang.management.ManagementFactory;
import java.lang.management.ThreadMXBean;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collections;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Queue;
import java.util.Random;
import java.util.UUID;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.function.Consumer;
import java.util.function.Supplier;
import java.util.function.ToDoubleFunction;
import java.util.stream.Stream;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.util.FileSystemUtils;
import redis.clients.jedis.Jedis;

/**
 * The Java library beside Redis. Run it with libraries/java/check bench. The candidates take turns, and each figure is
 * the median of the rounds after the warm-up. Ratios are taken within a round. BENCH_SCALE multiplies the sizes.
 */
public final class Bench {
    static final int CONNECTIONS = 16;

    private static final double SCALE = Double.parseDouble(System.getenv().getOrDefault("BENCH_SCALE", "1"));
    private static final int ROUNDS = 5; // and as many to warm up
    private static final int REQUESTS_PER_TOKEN = 50;

    private Bench() { }

    public static void main(String[] args) throws IOException {
        Path directory = Files.createTempDirectory("bench");
        int port = Program.freePort();
        List<String> command = List.of("redis-server", "--bind", "127.0.0.1", "--port", "" + port, "--save", "");
        try (Node node = Node.in(directory, false); Program redis = new Program(directory, port, command, Map.of())) {
            node.start();
            redis.start();
            checks(node, port);
            applications(node, port);
        } finally {
            FileSystemUtils.deleteRecursively(directory);
        }
    }

    private static void checks(Node node, int port) {
        try (Revokd revokd = node.client().build(); Jedis redis = new Jedis("127.0.0.1", port)) {
            // Three kinds of revocations are in force.
            revokd.revoke(Node.sign());
            revokd.revokeSession(Node.sign());
            revokd.revokeUser(UUID.randomUUID().toString());
            report("Processor time in the application", "us", () -> {
                List<String> keys = Stream.generate(() -> UUID.randomUUID().toString()).limit(scaled(1000)).toList();
                List<String> tokens = tokens(scaled(5000));
                // Each request brings a new string, which the library has to compare.
                List<String> seen = tokens.stream().limit(1000).map(token -> new String(token.toCharArray())).toList();
                Map<String, Double> figures = new LinkedHashMap<>();
                figures.put("Redis GET", cost(redis::get, keys, 10));
                figures.put("a new token", cost(revokd::allow, tokens, 1));
                figures.put("a token seen before", cost(revokd::allow, seen, 1000));
                return figures;
            });
        }
    }

    /** The applications share a JVM, so that all run on the same compiled code. */
    private static void applications(Node node, int port) {
        Map<String, ConfigurableApplicationContext> apps = new LinkedHashMap<>();
        try {
            apps.put("Redis denylist", Application.start(Application.WITHOUT_REVOKD, "--denylist=" + port));
            apps.put("revokd", Application.start("--revokd.url=" + node.url, "--revokd.remember=0"));
            apps.put("revokd, remember=10", Application.start("--revokd.url=" + node.url, "--revokd.remember=10"));
            apps.put("no revocation", Application.start(Application.WITHOUT_REVOKD, "--denylist=0"));
            report("Spring Security on Tomcat, requests", "/s", () -> {
                List<String> requests = new ArrayList<>();
                Collections.nCopies(REQUESTS_PER_TOKEN, tokens(scaled(60))).forEach(requests::addAll);
                Collections.shuffle(requests, new Random(1));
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

    /** The first candidate of a round is the base. */
    private static void report(String title, String unit, Supplier<Map<String, Double>> round) {
        List<Map<String, Double>> rounds =
                Stream.generate(round).limit(2 * ROUNDS).toList().subList(ROUNDS, 2 * ROUNDS);
        String base = rounds.get(0).keySet().iterator().next();
        System.out.printf("%n%s%n", title);
        for (String name : rounds.get(0).keySet()) {
            double ratio = median(rounds, figures -> figures.get(name) / figures.get(base));
            System.out.printf("  %-22s%10.2f %s%8s%n", name, median(rounds, figures -> figures.get(name)), unit,
                    ratio < 0.2 ? "1/%.0f".formatted(1 / ratio) : "%.2f".formatted(ratio));
        }
    }

    private static double median(List<Map<String, Double>> rounds, ToDoubleFunction<Map<String, Double>> figure) {
        return rounds.stream().mapToDouble(figure).sorted().toArray()[ROUNDS / 2];
    }

    /** Returns tokens of about 500 bytes. */
    private static List<String> tokens(int count) {
        return Stream.generate(() -> Node.sign(Map.of("scope", "x".repeat(130)))).limit(count).toList();
    }

    private static int scaled(int size) {
        return (int) Math.ceil(size * SCALE);
    }
}
