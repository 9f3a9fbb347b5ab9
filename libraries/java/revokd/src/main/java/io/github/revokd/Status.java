package io.github.revokd;

import java.time.Duration;
import java.util.Map;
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
 * @param verdicts how many checks of tokens and claims have ended with each kind of verdict
 * @param pendingWrites writes of this process that its node has not shown yet. Until then every check asks
 * @param lostWrites confirmed writes that the cluster has lost, and that the library could not repeat
 */
public record Status(
        long hits, long calls, int remembered, long memory, Optional<Duration> age, Optional<String> lastError,
        boolean following, Map<Verdict.Kind, Long> verdicts, int pendingWrites, long lostWrites) {
    /** Returns a status without verdicts and writes. */
    public Status(
            long hits, long calls, int remembered, long memory, Optional<Duration> age, Optional<String> lastError,
            boolean following) {
        this(hits, calls, remembered, memory, age, lastError, following, Map.of(), 0, 0);
    }
}
