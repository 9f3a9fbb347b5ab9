package io.github.revokd;

/** A token must not pass, or a write has failed. The message is for the developer: it may name the nodes. */
public abstract sealed class RevokdException extends RuntimeException {
    private static final long serialVersionUID = 1;
    private static final String LATER = "Logins cannot be checked or changed now. Try again later.";
    private static final String PERMANENT = "Logins cannot be checked or changed. The server's log says why.";

    private final int status;
    private final String publicMessage;

    private RevokdException(String message, int status, String publicMessage) {
        super(message);
        this.status = status;
        this.publicMessage = publicMessage;
    }

    /** Returns the HTTP status for the application's own answer. */
    public int status() {
        return status;
    }

    /** Returns a text for the application's user. */
    public String publicMessage() {
        return publicMessage;
    }

    /** Reports whether the fault can pass by itself, so that the answer should have Retry-After. */
    public boolean temporary() {
        return publicMessage.equals(LATER);
    }

    /** The token is revoked. The user has to log in again. */
    public static sealed class Revoked extends RevokdException {
        private static final long serialVersionUID = 1;

        Revoked(String message) {
            super(message, 401, "The token is revoked.");
        }
    }

    /** A refresh token was spent earlier, so it may be stolen. Its session is revoked now. */
    public static final class Reused extends Revoked {
        private static final long serialVersionUID = 1;

        Reused() {
            super("the refresh token was spent earlier, so its session is revoked");
        }
    }

    /** The token has expired. The user has to log in again. */
    public static final class Expired extends RevokdException {
        private static final long serialVersionUID = 1;

        Expired() {
            super("the token has expired", 401, "The token has expired.");
        }
    }

    /** The token cannot be judged. Refuse the request, but do not end the login. */
    public static final class Unknown extends RevokdException {
        private static final long serialVersionUID = 1;

        private final String kind;

        Unknown(Verdict verdict) {
            super(verdict.whyUnknown(), 503, verdict.ofOutage() || verdict.cause().equals("after") ? LATER : PERMANENT);
            kind = verdict.cause();
        }

        /** Returns the cause of the verdict. */
        public String kind() {
            return kind;
        }
    }

    /** No node is ready, or none has confirmed a write. That may have been carried out, and repeating it is safe. */
    public static final class Unavailable extends RevokdException {
        private static final long serialVersionUID = 1;

        Unavailable(String message, boolean permanent) {
            super(message, 503, permanent ? PERMANENT : LATER);
        }
    }

    /** A node has refused a write. docs/api/refusals.md lists the codes and the kinds. */
    public static final class Refused extends RevokdException {
        static final String INVALID = "invalid_argument";
        private static final long serialVersionUID = 1;

        private final String code;
        private final String kind;
        private final String valueKind;

        Refused(String message, String code, String kind) {
            this(message, code, kind, "");
        }

        Refused(String message, String code, String kind, String valueKind) {
            super(message, code.equals(INVALID) ? 400 : 503,
                    code.equals(INVALID) ? "The request names no valid token or user." : PERMANENT);
            this.code = code;
            this.kind = kind;
            this.valueKind = valueKind;
        }

        public String code() {
            return code;
        }

        public String kind() {
            return kind;
        }

        /** Returns a detail of the kind, or an empty text. It is "unverified" if the node has no key. */
        public String valueKind() {
            return valueKind;
        }
    }
}
