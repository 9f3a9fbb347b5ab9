package io.github.revokd;

import static java.nio.charset.StandardCharsets.US_ASCII;

import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.net.URI;
import java.util.Locale;
import java.util.StringJoiner;
import java.util.function.BiPredicate;
import redis.clients.jedis.RedisClient;

/** A process of a fleet, with revokd or with a denylist in Redis. bench/scenario_fleet_workers.go has the protocol. */
public final class Worker {
    private AutoCloseable client = () -> {};
    private BiPredicate<String, String> accepts;

    private Worker() {}

    public static void main(String[] args) throws Exception {
        Worker worker = new Worker();
        BufferedReader in = new BufferedReader(new InputStreamReader(System.in, US_ASCII));
        for (String line = in.readLine(); line != null; line = in.readLine()) {
            worker.answer(line.split(" "));
        }
    }

    private void answer(String[] words) throws Exception {
        String answer = switch (words[0]) {
            case "open" -> open(words[1]);
            case "time" -> timeAccepted(words);
            case "hit" -> hit(words[1], words[2]);
            case "filter" -> filterStatus();
            default -> countAccepted(words);
        };
        System.out.write((answer + "\n").getBytes(US_ASCII));
        System.out.flush();
    }

    private String open(String url) throws Exception {
        client.close();
        if (url.startsWith("redis:")) {
            RedisClient denylist = RedisClient.builder().hostAndPort("127.0.0.1", URI.create(url).getPort()).build();
            client = denylist;
            accepts = (id, token) -> !denylist.exists(id);
            return "open";
        }

        var builder = Revokd.builder().url(url.substring(url.indexOf('+') + 1));
        Revokd revokd = (url.contains("+") ? builder.filter(url.startsWith("filter+")) : builder).build();
        client = revokd;
        accepts = (id, token) -> revokd.check(token).kind() == Verdict.Kind.ACTIVE;
        return "open";
    }

    private String countAccepted(String[] words) {
        int accepted = 0;
        for (int i = 1; i < words.length && !words[0].equals("0"); i += 2) {
            if (accepts.test(words[i], words[i + 1])) {
                accepted++;
            }
        }
        return Integer.toString(accepted);
    }

    private String timeAccepted(String[] words) {
        StringJoiner times = new StringJoiner(" ");
        for (int i = 1; i < words.length; i += 2) {
            long began = System.nanoTime();
            if (accepts.test(words[i], words[i + 1])) {
                times.add(Long.toString(System.nanoTime() - began));
            }
        }
        return times.toString();
    }

    private String hit(String id, String token) {
        long before = ((Revokd) client).status().hits();
        return accepts.test(id, token) && ((Revokd) client).status().hits() > before ? "1" : "0";
    }

    private String filterStatus() {
        return ((Revokd) client).filterStatus()
                .map(filter -> filter.state().toString().toLowerCase(Locale.ROOT) + " " + filter.cleared())
                .orElse("none 0");
    }
}
