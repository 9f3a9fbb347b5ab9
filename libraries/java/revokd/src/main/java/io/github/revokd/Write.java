package io.github.revokd;

import java.time.Instant;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;

/** A request for {@link Revokd#write}. It never changes: each option returns a new one. */
public final class Write {
    final String method;
    final List<Map<String, ?>> bodies;
    final boolean waits;

    private Write(String method, List<Map<String, ?>> bodies, boolean waits) {
        this.method = method;
        this.bodies = bodies;
        this.waits = waits;
    }

    /** Revokes tokens, also expired ones. The node verifies them. One that is refused does not stop the others. */
    public static Write tokens(String token, String... more) {
        List<Map<String, ?>> bodies = new ArrayList<>(List.of(named(token)));
        Arrays.stream(more).map(Write::named).forEach(bodies::add);
        return new Write("Revoke", bodies, false);
    }

    /** Revokes all tokens of the session that a token belongs to. */
    public static Write sessionOf(String token) {
        return tokens(token).with("scope", "SCOPE_SESSION");
    }

    /** Revokes the tokens that a user, client or tenant has now, or all tokens of a session. */
    public static Write revoke(Who who) {
        return of("Revoke", Map.of("who", who.ids()));
    }

    /** Revokes what has all of these claims now. For {@link Rows}, call it after the commit. */
    public static Write match(Map<String, ?> claims) {
        return of("Revoke", Map.of("match", Map.of("claims", Rows.texts(claims))));
    }

    /** Refuses later tokens too. The default is for 400 days. */
    public static Write block(Who who) {
        return of("Block", Map.of("who", who.ids()));
    }

    /** Lifts a block. */
    public static Write unblock(Who who) {
        return of("Unblock", Map.of("who", who.ids()));
    }

    /** Is any other request to Revoke, Block or Unblock, in the JSON of the API. */
    public static Write of(String method, Map<String, ?> request) {
        if (!List.of("Revoke", "Block", "Unblock").contains(method)) {
            throw new IllegalArgumentException("method: must be one of Revoke, Block and Unblock");
        }
        return new Write(method, List.of(Map.copyOf(request)), false);
    }

    /** Spares these tokens of a revoked user, and their sessions. */
    public Write keep(String... tokens) {
        List<Object> keeps = new ArrayList<>(Json.list(bodies.get(0).get("keeps")));
        Arrays.stream(tokens).map(Write::named).forEach(keeps::add);
        return keeps.isEmpty() ? this : with("keeps", keeps);
    }

    /** Gives a reason of the API, such as "password_changed". */
    public Write reason(String reason) {
        return with("reason", "REASON_" + reason.toUpperCase(Locale.ROOT).replaceFirst("^REASON_", ""));
    }

    /** Sets the end of a block. */
    public Write until(Instant end) {
        return with("expiresAt", end.toString());
    }

    /** New tokens of a revoked user count from the next second on. With this option the write returns only then. */
    public Write waitUntilUsable() {
        return new Write(method, bodies, true);
    }

    private Write with(String name, Object value) {
        List<Map<String, ?>> changed = new ArrayList<>();
        for (Map<String, ?> body : bodies) {
            Map<String, Object> copy = new HashMap<>(body);
            copy.put(name, value);
            changed.add(copy);
        }
        return new Write(method, changed, waits);
    }

    /** A token often comes straight from the body of a request, so a missing one is the fault of its sender. */
    private static Map<String, ?> named(String token) {
        if (token == null || token.isEmpty()) {
            throw new RevokdException.Refused("token: missing", RevokdException.Refused.INVALID, "missing");
        }
        return Map.of("token", token);
    }
}
