package io.github.revokd;

/** The flags of the imitated node. tokenLifetime is in milliseconds, and 0 if it is not stated. */
record FakeSettings(String userClaim, String sessionClaim, long tokenLifetime, boolean noIssuer) {
    static final long DAY = 86_400_000;
    /** How long after its exp a token is left to the verifier. */
    static final long SLACK = 600_000;

    /** Returns the age at which a token counts as expired. */
    long maxAge() {
        return tokenLifetime > 0 ? tokenLifetime : 90 * DAY;
    }

    /** Returns for how long a revoked session stays revoked. */
    long maxSessionAge() {
        return Math.max(maxAge(), 30 * DAY);
    }
}
