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
 * @param name what revokd followers calls this client: the host, the process id and four random hex digits
 * @param lease the lease that the process holds now
 * @param limit why the lease is short or withheld: expired, late, new, crowded, sidecar, frozen, or a later node's word
 */
public record Status(
        long hits, long calls, int remembered, long memory, Optional<Duration> age, Optional<String> lastError,
        boolean following, Map<Verdict.Kind, Long> verdicts, int pendingWrites, long lostWrites, String name,
        LeaseKind lease, Optional<String> limit) {
    /** Checks use the cache with a full or a short lease. With none they ask a node, unless maxLag is set. */
    public enum LeaseKind { FULL, SHORT, NONE }
}
