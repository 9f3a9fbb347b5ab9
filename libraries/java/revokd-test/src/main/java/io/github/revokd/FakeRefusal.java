package io.github.revokd;

import java.util.List;
import java.util.Map;

/** An error of the API. docs/api/refusals.md lists the codes and the kinds. */
final class FakeRefusal extends RuntimeException {
    private static final long serialVersionUID = 1;

    private final String code;
    private final String kind;

    private FakeRefusal(String code, String kind, String message) {
        super(message);
        this.code = code;
        this.kind = kind;
    }

    static FakeRefusal invalid(String kind, String message) {
        return new FakeRefusal(RevokdException.Refused.INVALID, kind, message);
    }

    static FakeRefusal precondition(String kind, String message) {
        return new FakeRefusal("failed_precondition", kind, message);
    }

    Response response() {
        return new Response(400, "", Json.write(Map.of("code", code, "message", kind + ": " + getMessage(),
                "details", List.of(Map.of("debug", Map.of("kind", kind))))));
    }
}
