package io.github.revokd;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.util.Arrays;
import java.util.Base64;
import java.util.HashMap;
import java.util.List;
import java.util.Map;

/** Rotate of the imitated node. docs/guide/refresh.md has the rules. */
final class FakeRotations {
    private static final long MAX_GENERATION = Integer.MAX_VALUE - 1;
    private static final long MAX_AUTH_TIME = 0xffff_ffffL;

    private final FakeRules rules;
    private final Map<List<Object>, Newest> families = new HashMap<>(); // by issuer and session

    /** The newest generation of a family, the Unix second of its first issue, and the millisecond of its eviction. */
    private record Newest(long generation, long second, long end) { }

    FakeRotations(FakeRules rules) {
        this.rules = rules;
    }

    /** grace is in whole seconds. */
    Map<String, Object> rotate(FakeToken token, long grace, long now) {
        long generation = Math.max(integer(token, "gen", MAX_GENERATION), 0);
        long authTime = integer(token, "auth_time", MAX_AUTH_TIME);
        String sid = token.session().values().stream().map(Object::toString).findAny()
                .orElseGet(() -> newFamily(token));
        String sessionClaim = token.settings().sessionClaim();
        FakeToken inSession = token.with("sid", sid).with(sessionClaim, sid);
        long issued = authTime < 0 ? token.issued() : Math.min(token.issued(), authTime * 1000);
        if (rules.rejects(token, issued, now) || token.session().isEmpty() && rules.rejects(inSession, issued, now)) {
            return Map.of("outcome", "ROTATION_REVOKED");
        }
        if (token.aged(now) != null) {
            return Map.of("unknownCause", token.aged(now));
        }
        List<Object> family = List.of(token.value("iss"), sid);
        Newest newest = families.get(family);
        boolean unspent = newest == null || generation >= newest.generation || now > newest.end;
        if (unspent) {
            long expires = token.time("exp") == null ? now + token.settings().maxAge() : token.time("exp");
            long end = expires + grace * 1000 + FakeSettings.SLACK;
            newest = new Newest(generation + 1, now / 1000, newest == null ? end : Math.max(end, newest.end));
            families.put(family, newest);
        } else if (generation < newest.generation - 1 || now / 1000 - newest.second > grace) {
            rules.deny(Map.of("sid", sid), now + token.settings().maxSessionAge());
            rules.deny(Map.of(sessionClaim, sid), now + token.settings().maxSessionAge());
            return Map.of("outcome", "ROTATION_REUSED", "receipt", FakeNode.RECEIPT);
        }
        if (authTime < 0) {
            authTime = token.issued() == FakeToken.UNDATED ? newest.second : token.issued() / 1000;
        }
        // A cutoff that has exempted this token by its jti or its hash must not revoke the successor.
        FakeToken successor = new FakeToken(token.settings(), "", inSession.with("jti", null).claims(), "", false);
        authTime = Math.max(authTime, FakeRules.wholeSecond(rules.latestCutoff(successor, now)) / 1000);
        return Map.of("outcome", unspent ? "ROTATION_ROTATED" : "ROTATION_REPEATED", "receipt", FakeNode.RECEIPT,
                "next", Map.of("sid", sid, "gen", newest.generation, "auth_time", authTime));
    }

    /** Returns -1 if the token lacks the claim. */
    private static long integer(FakeToken token, String name, long most) {
        Object value = token.value(name);
        if (value == null) {
            return -1;
        }
        if (value instanceof Long number && number >= 0 && number <= most) {
            return number;
        }
        throw FakeRefusal.invalid(value instanceof Long ? "out_of_range" : "malformed", name + ": want 0 to " + most);
    }

    /** Derives the session of a token that has none, as every node does. */
    static String newFamily(FakeToken token) {
        String iss = token.value("iss").toString();
        String id = FakeIds.isId(token.value("jti")) ? "jti:" + token.value("jti") : "payload:" + token.payload();
        byte[] sum = Rows.sha256("revokd family\0" + iss.getBytes(UTF_8).length + ":" + iss + id);
        return Base64.getUrlEncoder().withoutPadding().encodeToString(Arrays.copyOf(sum, 16));
    }
}
