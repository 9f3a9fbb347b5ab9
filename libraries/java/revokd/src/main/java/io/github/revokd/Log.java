package io.github.revokd;

import java.lang.System.Logger.Level;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;

/** Warnings for the developer. */
final class Log {
    static final System.Logger LOGGER = System.getLogger("revokd");
    static final long INTERVAL = 60_000; // milliseconds between two lines about one topic

    private static final int MAX_TOPICS = 100;

    private final Map<String, Long> warned = new ConcurrentHashMap<>();

    /** Logs a message, but only once a minute for a topic. */
    void warn(String topic, String message) {
        long now = Clock.steady();
        if (now - warned.getOrDefault(topic, Clock.NEVER) > INTERVAL) {
            if (warned.size() > MAX_TOPICS) {
                warned.clear();
            }
            warned.put(topic, now);
            warn(message);
        }
    }

    void warn(String message) {
        LOGGER.log(Level.WARNING, message);
    }

    /** The cause may be null. */
    void error(String message, Throwable cause) {
        LOGGER.log(Level.ERROR, message, cause);
    }
}
