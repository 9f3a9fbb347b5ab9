package io.github.revokd;

/**
 * The result of a check.
 *
 * @param kind only ACTIVE lets a request pass
 * @param cause why the verdict is unknown: a cause of the node, or "unanswered". Otherwise empty
 * @param hint advice for the developer, or empty
 */
public record Verdict(Kind kind, String cause, String hint) {
    static final Verdict ACTIVE = new Verdict(Kind.ACTIVE, "", "");
    static final Verdict REVOKED = new Verdict(Kind.REVOKED, "", "");
    static final Verdict EXPIRED = new Verdict(Kind.EXPIRED, "", "");

    /** Ends the hint after a permanent failure. Another component would break the record's constructor. */
    private static final String PERMANENT = " (this does not pass by itself)";

    /** Answer 401 for REVOKED and EXPIRED, and 503 for UNKNOWN. */
    public enum Kind { ACTIVE, REVOKED, EXPIRED, UNKNOWN }

    static Verdict unknown(String cause, String hint) {
        return new Verdict(Kind.UNKNOWN, cause, hint);
    }

    static Verdict unanswered(String errors, boolean permanent) {
        return unknown("unanswered", permanent ? errors + PERMANENT : errors);
    }

    /** Returns if the verdict is active. Otherwise throws Revoked, Expired or Unknown of {@link RevokdException}. */
    public void allow() {
        if (kind != Kind.ACTIVE) {
            throw switch (kind) {
                case REVOKED -> new RevokdException.Revoked("the token is revoked");
                case EXPIRED -> new RevokdException.Expired();
                default -> new RevokdException.Unknown(this);
            };
        }
    }

    /** Reports whether the verdict is unknown because of an outage that may end by itself. */
    boolean ofOutage() {
        return cause.equals("not_ready") || cause.equals("stale")
                || cause.equals("unanswered") && !hint.endsWith(PERMANENT);
    }

    String whyUnknown() {
        return "the token cannot be judged: " + cause + (hint.isEmpty() ? "" : ": " + hint);
    }
}
