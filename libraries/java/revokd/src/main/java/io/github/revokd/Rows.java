package io.github.revokd;

import static io.github.revokd.Settings.require;
import static java.nio.charset.StandardCharsets.UTF_8;
import static java.util.concurrent.CompletableFuture.completedFuture;

import java.math.BigInteger;
import java.nio.ByteBuffer;
import java.security.MessageDigest;
import java.security.NoSuchAlgorithmException;
import java.time.Duration;
import java.util.LinkedHashMap;
import java.util.Map;
import java.util.Optional;
import java.util.TreeMap;
import java.util.UUID;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionStage;
import java.util.function.Function;

/**
 * Keeps the rows of API keys in memory, and reads a row again when its key, user or tenant is revoked.
 * docs/guide/api-keys.md has the rules. Requests share a row, and must not change it.
 *
 * @param <T> the application's row
 */
public final class Rows<T> {
    private final Revokd revokd;
    private final int maxRows;
    private final long maxAge;
    private final long skew;
    private final Map<ByteBuffer, Held<T>> held = new LinkedHashMap<>(); // by the hash of the key, which is no secret

    /**
     * A row as the database has it.
     *
     * @param <T> the application's row
     * @param value what get returns
     * @param claims the ids by which revocations name the row, such as api_key_id, sub and tenant_id
     */
    public record Row<T>(T value, Map<String, ?> claims) { }

    /**
     * Reads the row of a key, or finds none.
     *
     * @param <T> the application's row
     * @param <E> what a failed read throws
     */
    public interface Loader<T, E extends Exception> {
        Optional<Row<T>> load(String key) throws E;
    }

    private record Held<T>(T value, Key claims, Clock clock, long end) { }

    /** Holds 10 000 rows for at most 5 minutes, with a skew of 5 seconds. */
    public Rows(Revokd revokd) {
        this(revokd, 10_000, Duration.ofMinutes(5), Duration.ofSeconds(5));
    }

    /**
     * Sets the limits.
     *
     * @param revokd the client
     * @param maxRows the row that was read first leaves first
     * @param maxAge how long a row is used without any revocation
     * @param skew how far this clock may be ahead of a node's, plus how far the database may be behind
     */
    public Rows(Revokd revokd, int maxRows, Duration maxAge, Duration skew) {
        require(maxRows >= 1, "maxRows: out of range: want at least 1");
        this.revokd = revokd;
        this.maxRows = maxRows;
        this.maxAge = Revokd.Builder.millis("maxAge", maxAge, 0, 86_400);
        this.skew = Revokd.Builder.millis("skew", skew, 0, 86_400);
    }

    /** Returns the row of a key. after is the header Revokd-After of the request, or null. */
    public <E extends Exception> Optional<T> get(String key, String after, Loader<T, E> loader) throws E {
        if (key == null || key.isEmpty()) {
            return Optional.empty();
        }
        ByteBuffer hash = hash(key);
        Held<T> row = find(hash);
        if (row != null && Threads.join(revokd.check(row.claims, after, true, false)) == Verdict.ACTIVE) {
            return Optional.of(row.value);
        }
        return beginRead(hash).apply(loader.load(key));
    }

    /** Is get for a loader that does not block. */
    public CompletableFuture<Optional<T>> getAsync(
            String key, String after, Function<String, ? extends CompletionStage<Optional<Row<T>>>> loader) {
        if (key == null || key.isEmpty()) {
            return completedFuture(Optional.empty());
        }
        ByteBuffer hash = hash(key);
        Held<T> row = find(hash);
        CompletableFuture<Verdict> check =
                row == null ? completedFuture(null) : revokd.check(row.claims, after, false, false);
        return check.thenCompose(verdict -> {
            if (verdict == Verdict.ACTIVE) {
                return completedFuture(Optional.of(row.value));
            }
            Function<Optional<Row<T>>, Optional<T>> keep = beginRead(hash);
            return loader.apply(key).thenApply(keep);
        });
    }

    /** Returns ids as texts. A node takes the number 7 and the text "7" for one id. */
    static Map<String, Object> texts(Map<String, ?> claims) {
        require(!claims.isEmpty() && !claims.containsKey("iat") && !claims.containsKey("exp"),
                "claims: want at least one id, and neither iat nor exp");
        Map<String, Object> texts = new TreeMap<>();
        claims.forEach((name, id) -> {
            // The text of another object would match nobody.
            if (!(id instanceof String text && !text.isEmpty() || id instanceof Long || id instanceof Integer
                    || id instanceof BigInteger || id instanceof UUID)) {
                throw new IllegalArgumentException(name + ": want a text that is not empty, an integer or a UUID");
            }
            texts.put(name, id.toString());
        });
        return texts;
    }

    private synchronized Held<T> find(ByteBuffer hash) {
        Held<T> row = held.get(hash);
        // Each test has its own clock, and must not get the rows of an earlier one.
        return row != null && row.clock == revokd.clock() && row.clock.now() < row.end ? row : null;
    }

    /** Notes the time before a read, so that a change which the read misses has a later cutoff. */
    private synchronized Function<Optional<Row<T>>, Optional<T>> beginRead(ByteBuffer hash) {
        held.remove(hash);
        Clock clock = revokd.clock();
        long iat = Math.floorDiv(clock.wall() - skew, 1000);
        long end = clock.now() + maxAge;
        return loaded -> loaded.map(row -> {
            Map<String, Object> claims = texts(row.claims);
            claims.put("iat", iat);
            claims.put("exp", iat + (skew + maxAge + 999) / 1000);
            if (row.value != null) {
                keep(hash, new Held<>(row.value, Key.ofClaims(claims, null), clock, end));
            }
            return row.value;
        });
    }

    /** A slow read may replace a later one. That is safe, because it has its own time. */
    private synchronized void keep(ByteBuffer hash, Held<T> row) {
        held.put(hash, row);
        if (held.size() > maxRows) {
            held.remove(held.keySet().iterator().next());
        }
    }

    private static ByteBuffer hash(String key) {
        // As JSON, half of a surrogate pair stays apart from a question mark.
        return ByteBuffer.wrap(sha256(Json.write(key)));
    }

    static byte[] sha256(String text) {
        try {
            return MessageDigest.getInstance("SHA-256").digest(text.getBytes(UTF_8));
        } catch (NoSuchAlgorithmException impossible) {
            throw new IllegalStateException("every JDK has SHA-256", impossible);
        }
    }
}
