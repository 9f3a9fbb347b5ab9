package io.github.revokd;

import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.StringJoiner;

/** The members by which a request states that the caller has verified a token. */
final class Statements {
    /** Begins the header that lists the tokens which an adapter has verified. */
    static final String IF_KEYLESS = "\r\nRevokd-Verified-If-Keyless: ";

    /** The member with a token, and the one with the statement about it. Each item of keeps has the first pair. */
    private static final Map<String, String> MEMBERS =
            Map.of("token", "verified", "refreshToken", "refreshTokenVerified");

    private Statements() { }

    /** Returns the request with a statement for each of these tokens that it has. */
    static Map<String, ?> add(Map<String, ?> request, Set<String> verified) {
        return verified.isEmpty() ? request : only(request, verified);
    }

    /** A request as it travels. The header is empty, or begins with its line break. */
    record Sent(String header, String json) { }

    /**
     * Moves the statements of adapters, such as verifiedIfKeyless, to their header. Up to here they are members, so
     * that each repeat of a write has them.
     */
    static Sent toSend(String json) {
        if (!json.contains("IfKeyless\":true")) {
            return new Sent("", json);
        }

        Map<?, ?> request = new HashMap<>(Json.object(json));
        StringJoiner header = new StringJoiner(",", IF_KEYLESS, "").setEmptyValue("");
        MEMBERS.forEach((token, statement) -> {
            if (request.remove(statement + "IfKeyless", true)) {
                header.add(token);
            }
        });
        return new Sent(header.toString(), Json.write(request));
    }

    private static Map<String, ?> only(Map<?, ?> request, Set<String> verified) {
        Map<String, Object> copy = new HashMap<>();
        request.forEach((name, value) -> copy.put(String.valueOf(name), value));
        MEMBERS.forEach((token, statement) ->
                copy.compute(statement, (name, old) -> verified.contains(Json.text(copy.get(token))) ? true : null));
        if (copy.get("keeps") instanceof List<?> keeps) {
            copy.put("keeps", keeps.stream().map(keep -> only(Json.map(keep), verified)).toList());
        }
        return copy;
    }
}
