package io.github.revokd;

import java.time.Duration;
import java.util.Map;
import java.util.Objects;

/**
 * An in-memory node for tests. While it is open, every {@link Revokd} of the JVM uses it in place of the network, also
 * one that was built earlier, and building one needs no URL. With JUnit, use {@link WithFakeRevokd}.
 *
 * <p>It verifies no signature. What it does not imitate is a {@link NotImitatedError}.
 */
public final class FakeRevokd implements AutoCloseable {
    private static volatile FakeRevokd open;

    private final FakeSettings settings;
    private final Revokd client;
    private volatile FakeNode node;

    /** Ends the outage when it is closed. */
    public interface Outage extends AutoCloseable {
        @Override
        void close();
    }

    private FakeRevokd(FakeSettings settings) {
        this.settings = settings;
        node = new FakeNode(settings);
        StandIn.all = node;
        FakeNode closed = new FakeNode(settings); // A client that a test keeps must accept no token after close.
        closed.down = true;
        client = Revokd.builder().build(closed);
    }

    /** Starts an empty node with the default settings. */
    public static FakeRevokd start() {
        return start("sub", "sid", Duration.ZERO);
    }

    /** Starts one with --user-claim, --session-claim and --token-lifetime. A lifetime of zero is none. */
    public static FakeRevokd start(String userClaim, String sessionClaim, Duration tokenLifetime) {
        return start(userClaim, sessionClaim, tokenLifetime, false);
    }

    /** With noIssuer, the node also has --no-issuer: it refuses each token that is not marked as verified. */
    public static synchronized FakeRevokd start(
            String userClaim, String sessionClaim, Duration tokenLifetime, boolean noIssuer) {
        if (userClaim.isBlank() || sessionClaim.isBlank() || tokenLifetime.isNegative()) {
            throw new IllegalArgumentException("want the names of two claims, and a lifetime that is not negative");
        }
        if (open != null) { // Each would take the other's clients.
            throw new IllegalStateException("another FakeRevokd is open: a JVM has only one at a time");
        }
        open = new FakeRevokd(new FakeSettings(userClaim, sessionClaim, tokenLifetime.toMillis(), noIssuer));
        return open;
    }

    /** Returns a client, to log users out or block them in a test. */
    public Revokd client() {
        return client;
    }

    /** Sets the clock that each call reads, until the next reset. The default is the system's. */
    public void useClock(java.time.Clock clock) {
        node.clock = Objects.requireNonNull(clock, "clock");
    }

    /** Makes every check unknown and every write unavailable, at once, until the result is closed or the next reset. */
    public Outage outage() {
        FakeNode affected = node;
        affected.down = true;
        return () -> {
            affected.down = false;
            affected.changed();
        };
    }

    /** Forgets all writes, watchers and cached rows, ends an outage, and returns to the system clock. */
    public void reset() {
        if (open != this) {
            throw new IllegalStateException("this FakeRevokd is closed");
        }
        node = new FakeNode(settings);
        StandIn.all = node;
    }

    /** Lets all clients use their own nodes again. */
    @Override
    public void close() {
        synchronized (FakeRevokd.class) {
            if (open == this) {
                StandIn.all = null;
                open = null;
            }
        }
    }

    /** Tells the open node, if there is one, about the Jwt of Spring Security's jwt(). */
    static void mock(String tokenValue, Map<String, ?> claims) {
        FakeRevokd fake = open;
        if (fake != null) {
            fake.node.mock(tokenValue, claims);
        }
    }
}
