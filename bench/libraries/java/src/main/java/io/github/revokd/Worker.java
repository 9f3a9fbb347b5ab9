package io.github.revokd;

import static java.nio.charset.StandardCharsets.US_ASCII;

import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.net.URI;
import java.util.function.BiPredicate;
import redis.clients.jedis.RedisClient;

/** A process of a fleet, with revokd or with a denylist in Redis. bench/scenario_fleet_workers.go has the protocol. */
public final class Worker {
    private Worker() {}

    public static void main(String[] args) throws IOException {
        BiPredicate<String, String> accepts = checkerFor(args[0]);
        BufferedReader in = new BufferedReader(new InputStreamReader(System.in, US_ASCII));
        for (String line = in.readLine(); line != null; line = in.readLine()) {
            answer(line.split(" "), accepts);
        }
    }

    private static void answer(String[] words, BiPredicate<String, String> accepts) throws IOException {
        int accepted = 0;
        for (int i = 1; i < words.length && !words[0].equals("0"); i += 2) {
            if (accepts.test(words[i], words[i + 1])) {
                accepted++;
            }
        }
        System.out.write((accepted + "\n").getBytes(US_ASCII));
        System.out.flush();
    }

    private static BiPredicate<String, String> checkerFor(String url) {
        if (url.startsWith("redis:")) {
            RedisClient denylist = RedisClient.builder().hostAndPort("127.0.0.1", URI.create(url).getPort()).build();
            return (id, token) -> !denylist.exists(id);
        }
        Revokd revokd = Revokd.builder().url(url).build();
        return (id, token) -> revokd.check(token).kind() == Verdict.Kind.ACTIVE;
    }
}
