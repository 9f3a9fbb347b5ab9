package io.github.revokd;

/** What the starter needs for a verifier that takes expired tokens. It is no API, and may change in any release. */
public final class Retained {
    /** Equals {@link Verdict#EXPIRED}, so that no other caller can tell them apart. */
    static final Verdict EXPIRED = new Verdict(Verdict.Kind.EXPIRED, "", "");

    private Retained() { }

    /** Reports whether the token has expired, and the node would still hold a logout of its session or user. */
    public static boolean covers(Verdict verdict) {
        return verdict == EXPIRED;
    }
}
