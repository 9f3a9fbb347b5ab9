package io.github.revokd;

import java.io.IOException;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;

/**
 * Takes the place of the nodes and of the clock, for the test double. Only a class of this package can be one, so no
 * setting selects it. A client that uses one remembers nothing, repeats nothing, and starts no thread.
 */
abstract class StandIn {
    /** The stand-in of all clients, or null. Each client begins afresh with every new one. */
    static volatile StandIn all;

    private static final long POLL = 20; // milliseconds: longer than a tick of the system clock on Windows

    private final List<Follower> followers = new CopyOnWriteArrayList<>();

    /**
     * Answers a call. Each of the headers begins with its line break. An IOException is an outage, and an unchecked
     * exception reaches the application.
     */
    abstract Response post(String path, String headers, String json) throws IOException;

    /** Returns the test's time in Unix milliseconds. */
    abstract long millis();

    /** Returns when {@link #millis} has reached this time, or at once if the clock stands still. */
    void waitUntil(long millis) {
        long before = Long.MIN_VALUE;
        for (long now = millis(); now < millis && now > before; now = millis()) {
            before = now;
            Clock.sleep(POLL);
        }
    }

    /** Lets all clients call back the watchers of revoked tokens. Each write through a client ends with it. */
    final void changed() {
        followers.forEach(Follower::callBack);
    }

    final void attach(Follower follower) {
        followers.add(follower);
    }
}
