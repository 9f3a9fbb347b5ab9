package io.github.revokd;

import java.time.Duration;
import java.util.Optional;

/**
 * What the library has done in this process.
 *
 * @param hits checks that were answered from memory
 * @param calls calls of /v1/sync, with those of the follower
 * @param remembered verdicts in memory
 * @param memory bytes that they take
 * @param age the time since the latest answered call was sent
 * @param lastError the latest failure of the nodes
 * @param following whether the follower runs
 */
public record Status(
        long hits, long calls, int remembered, long memory, Optional<Duration> age, Optional<String> lastError,
        boolean following) { }
