package io.github.revokd;

import java.util.List;
import java.util.Map;

/** An error of the API. docs/api/refusals.md lists the codes and the kinds. */
final class FakeRefusal extends RuntimeException {
    private static final long serialVersionUID = 1;

    private final String code;
    private final String kind;
    private final String valueKind;

    private FakeRefusal(String code, String kind, String valueKind, String message) {
        super(message);
        this.code = code;
        this.kind = kind;
        this.valueKind = valueKind;
    }

    static FakeRefusal invalid(String kind, String message) {
        return new FakeRefusal(RevokdException.Refused.INVALID, kind, "", message);
    }

    static FakeRefusal unverified() {
        return new FakeRefusal(RevokdException.Refused.INVALID, "unknown_issuer", "unverified",
                "there is no key to verify the token: only if your own verifier has accepted it, mark it as verified."
                + " Or name its ids instead, or replace --no-issuer by --jwt-secret-file, --issuer, --jwks-url or"
                + " --issuers");
    }

    static FakeRefusal precondition(String kind, String message) {
        return new FakeRefusal("failed_precondition", kind, "", message);
    }

    Response response() {
        return new Response(400, "", Json.write(Map.of("code", code, "message", kind + ": " + getMessage(),
                "details", List.of(Map.of("debug", Map.of("kind", kind, "valueKind", valueKind))))));
    }
}
