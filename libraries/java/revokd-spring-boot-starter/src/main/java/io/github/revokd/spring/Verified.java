package io.github.revokd.spring;

import java.time.Duration;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicLong;
import org.springframework.security.oauth2.jwt.Jwt;

/** Verify once: what a decoder has made of a token, by the whole token with its signature, for a short time. */
final class Verified {
    private static final int MAX_SECONDS = 300;
    private static final int MAX_TOKEN = 8 << 10;
    private static final long MAX_BYTES = 4 << 20;

    private final Duration time;
    private final Map<String, Entry> entries = new ConcurrentHashMap<>();
    private final AtomicLong size = new AtomicLong();

    /** Each clock ends an entry: the one may be put back, and the other stands while the machine sleeps. */
    private record Entry(Jwt jwt, long nanos, long wallEnd) { }

    Verified(Duration time) {
        if (time.isNegative() || time.compareTo(Duration.ofSeconds(MAX_SECONDS)) > 0) {
            throw new IllegalArgumentException("remember: out of range: 0 to " + MAX_SECONDS + " s");
        }
        this.time = time;
    }

    /** Returns null unless the token was verified a short time ago. */
    Jwt get(String token) {
        Entry entry = time.isZero() ? null : entries.get(token);
        return entry != null && System.nanoTime() - entry.nanos < time.toNanos()
                && System.currentTimeMillis() < entry.wallEnd ? entry.jwt : null;
    }

    Jwt put(String token, Jwt jwt) {
        if (time.isZero() || token.length() > MAX_TOKEN) {
            return jwt;
        }
        long bytes = 3L * token.length() + 1000; // an estimate for the text, the headers and the claims
        if (size.addAndGet(bytes) > MAX_BYTES) { // Entries live for seconds, so an order among them would gain little.
            size.set(bytes);
            entries.clear();
        }
        long end = System.currentTimeMillis() + time.toMillis();
        long expires = jwt.getExpiresAt() == null ? end : jwt.getExpiresAt().toEpochMilli();
        entries.put(token, new Entry(jwt, System.nanoTime(), Math.min(end, expires)));
        return jwt;
    }
}
