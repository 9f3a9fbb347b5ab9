package io.github.revokd;

import java.lang.System.Logger.Level;
import java.util.EnumMap;
import java.util.Map;

/** Logs how the lease changes, with at most one line of each level in a minute. The lock of {@link Lease} guards it. */
final class LeaseLog {
    private final String name;
    private final Map<Level, Long> loggedAt = new EnumMap<>(Level.class);
    private Lease.Grant logged = Lease.Grant.FULL;

    LeaseLog(String name) {
        this.name = name;
    }

    /** Takes every grant, so that a change which has come too soon is logged later if it lasts. */
    void note(Lease.Grant grant, long now) {
        Level level = grant.kind() == Status.LeaseKind.NONE ? Level.WARNING : Level.INFO;
        // The limit new would add lines to the log of every short job.
        if (grant.equals(logged) || grant.limit().equals("new")
                || now - loggedAt.getOrDefault(level, Clock.NEVER) < Log.INTERVAL) {
            return;
        }
        logged = grant;
        loggedAt.put(level, now);
        // Writes wait for the follower, so the application's logger must not run in it.
        Threads.daemon(() -> Log.LOGGER.log(level, name + describe(grant)), "revokd-log").start();
    }

    private static String describe(Lease.Grant grant) {
        String why = " (" + grant.limit() + "), because " + switch (grant.limit()) {
            case "expired" -> "another lease of its credential has run out, as when a process is killed";
            case "late" -> "its polls keep coming late, as when it is paused or lacks CPU time";
            case "crowded" -> "the node has too many holders";
            case "sidecar" -> "its sidecar has no full lease";
            default -> "the node limits it";
        };
        return switch (grant.kind()) {
            case FULL -> " has a full lease again";
            case SHORT -> " has a short lease" + why + ". It polls more often, and checks still use the cache";
            case NONE -> " gets no lease" + why + ". Until it gets one, checks ask a node";
        };
    }
}
