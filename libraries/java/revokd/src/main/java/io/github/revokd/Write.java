package io.github.revokd;

import java.time.Instant;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Set;

/** A request for {@link Revokd#write}. It never changes: each option returns a new one. */
public final class Write {
    private static final Log LOG = new Log();

    final String method;
    final List<Map<String, ?>> bodies;
    final boolean waits;

    private final Set<String> verified;

    private Write(String method, List<Map<String, ?>> bodies, boolean waits, Set<String> verified) {
        this.method = method;
        this.bodies = bodies;
        this.waits = waits;
        this.verified = verified;
    }

    /** Is {@link Revokd#logout(String, String)}. */
    public static Write logout(String token, String refreshToken) {
        return logoutByToken("LOGOUT_SCOPE_SESSION", token, refreshToken);
    }

    /** Is {@link Revokd#logoutEverywhere(String, String)}. */
    public static Write logoutEverywhere(String token, String refreshToken) {
        return logoutByToken("LOGOUT_SCOPE_EVERYWHERE", token, refreshToken);
    }

    /** Is {@link Revokd#logoutOtherDevices(String, String)}. */
    public static Write logoutOtherDevices(String token, String refreshToken) {
        return logoutByToken("LOGOUT_SCOPE_OTHER_DEVICES", token, refreshToken);
    }

    /** Is {@link Revokd#logoutUser}, for a user whose issuer or tenant can be named too. */
    public static Write logoutUser(Who user) {
        return of("Logout", Map.of("who", user.ids, "scope", "LOGOUT_SCOPE_EVERYWHERE"));
    }

    /** Revokes tokens, also expired ones. The node verifies them. One that is refused does not stop the others. */
    public static Write tokens(String token, String... more) {
        List<Map<String, ?>> bodies = new ArrayList<>(List.of(named(token)));
        Arrays.stream(more).map(Write::named).forEach(bodies::add);
        return new Write("Revoke", bodies, false, Set.of());
    }

    /** Revokes all tokens of the session that a token belongs to. */
    public static Write sessionOf(String token) {
        return tokens(token).with("scope", "SCOPE_SESSION");
    }

    /** Revokes the tokens that a user, client or tenant has now, or all tokens of a session. */
    public static Write revoke(Who who) {
        return of("Revoke", Map.of("who", who.ids));
    }

    /** Revokes what has all of these claims now. For {@link Rows}, call it after the commit. */
    public static Write match(Map<String, ?> claims) {
        return of("Revoke", Map.of("match", Map.of("claims", Rows.texts(claims))));
    }

    /** Refuses later tokens too. By default it has no end. */
    public static Write block(Who who) {
        return of("Block", Map.of("who", who.ids));
    }

    /** Lifts a block. */
    public static Write unblock(Who who) {
        return of("Unblock", Map.of("who", who.ids));
    }

    /** Is any other request to Logout, Revoke, Block or Unblock, in the JSON of the API. */
    public static Write of(String method, Map<String, ?> request) {
        Settings.require(List.of("Logout", "Revoke", "Block", "Unblock").contains(method),
                "method: must be one of Logout, Revoke, Block and Unblock");
        return new Write(method, List.of(Map.copyOf(request)), false, Set.of());
    }

    /** Spares these tokens of a revoked user, and their sessions. */
    public Write keep(String... tokens) {
        List<Object> keeps = new ArrayList<>(Json.list(bodies.get(0).get("keeps")));
        Arrays.stream(tokens).map(Write::named).forEach(keeps::add);
        return keeps.isEmpty() ? this : with("keeps", keeps);
    }

    public Write reason(Reason reason) {
        return reason == null ? this : with("reason", "REASON_" + reason.name());
    }

    /** Gives a {@link Reason} by its name, such as "password_changed". Any other is left out with a warning. */
    public Write reason(String reason) {
        try {
            return reason(Reason.valueOf(String.valueOf(reason).toUpperCase(Locale.ROOT).replaceFirst("^REASON_", "")));
        } catch (IllegalArgumentException unknown) { // The node would refuse it, and the tokens would live on.
            LOG.warn("reason", "the reason " + reason + " is left out: want one of " + List.of(Reason.values()));
            return this;
        }
    }

    /** Sets the end of a block. */
    public Write until(Instant end) {
        return with("expiresAt", end.toString());
    }

    /** New tokens of a revoked user count from the next second on. With this option the write returns only then. */
    public Write waitUntilUsable() {
        return new Write(method, bodies, true, verified);
    }

    /**
     * States that you have verified the signatures of these tokens, so that the node needs no key for them. It applies
     * where this write has one of them: as a token, as the refresh token, or in {@link #keep}. A null is skipped.
     *
     * <p>Never pass a token that your verifier has not accepted, such as a refresh token straight from a cookie:
     * anybody could then log anybody out. An expired token with a valid signature may be passed.
     */
    public Write verified(String... tokens) {
        Set<String> all = new HashSet<>(verified);
        Arrays.stream(tokens).filter(token -> token != null && !token.isEmpty()).forEach(all::add);
        return new Write(method, bodies, waits, all);
    }

    /** Returns a logout that the node answers as soon as it is stored. */
    Write withoutWait() {
        return new Write(method, with("noWait", true).bodies, false, verified);
    }

    /** Returns the bodies with their statements. They come last, so that the order of the options does not matter. */
    List<Map<String, ?>> requests() {
        return bodies.stream().<Map<String, ?>>map(body -> Statements.add(body, verified)).toList();
    }

    private static Write logoutByToken(String scope, String token, String refreshToken) {
        Write write = of("Logout", named(token)).with("scope", scope);
        return refreshToken == null || refreshToken.isEmpty() ? write : write.with("refreshToken", refreshToken);
    }

    private Write with(String name, Object value) {
        List<Map<String, ?>> changed = new ArrayList<>();
        for (Map<String, ?> body : bodies) {
            Map<String, Object> copy = new HashMap<>(body);
            copy.put(name, value);
            changed.add(copy);
        }
        return new Write(method, changed, waits, verified);
    }

    /** A token often comes straight from the body of a request, so a missing one is the fault of its sender. */
    private static Map<String, ?> named(String token) {
        if (token == null || token.isEmpty()) {
            throw new RevokdException.Refused("token: missing", RevokdException.Refused.INVALID, "missing");
        }
        return Map.of("token", token);
    }
}
