package io.github.revokd;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.IOException;
import java.util.ArrayList;
import java.util.Base64;
import java.util.HashMap;
import java.util.List;
import java.util.Map;

/** A node in memory, which answers the calls that the client makes. */
final class FakeNode extends StandIn {
    static final Map<String, String> RECEIPT = Map.of("after", "fake");

    private static final long FRESH = 36_500 * FakeSettings.DAY; // Another thread may move the clock during a call.
    private static final int MAX_GRACE = 400 * 86_400; // in seconds

    volatile java.time.Clock clock = java.time.Clock.systemUTC();
    volatile boolean down;

    private final FakeSettings settings;
    private final FakeRules rules = new FakeRules();
    private final FakeRotations rotations = new FakeRotations(rules);
    private final FakeTokens tokens;

    FakeNode(FakeSettings settings) {
        this.settings = settings;
        tokens = new FakeTokens(settings);
    }

    synchronized void mock(String tokenValue, Map<String, ?> claims) {
        tokens.mock(tokenValue, claims);
    }

    @Override
    Response post(String path, String headers, String json) throws IOException {
        if (down) {
            throw new IOException("FakeRevokd simulates an outage");
        }
        String method = path.replace(Writes.SERVICE, "");
        long now = millis();
        FakeWrite write = new FakeWrite(settings, rules, tokens, now);
        Map<?, ?> body = Json.object(json);
        if (headers.contains(Statements.IF_KEYLESS)) {
            body = marked(body, headers.split(Statements.IF_KEYLESS)[1].split("\r")[0].split(","));
        }

        try {
            Response response = new Response(200, "", Json.write(answer(method, body, write, now)));
            if (method.equals("Logout") && !Boolean.TRUE.equals(body.get("noWait"))) {
                waitUntil(write.usableAfter);
            }
            return response;
        } catch (FakeRefusal refusal) {
            return refusal.response();
        }
    }

    @Override
    long millis() {
        return clock.millis();
    }

    /** Returns the body with the tokens in these fields marked as verified. */
    private static Map<?, ?> marked(Map<?, ?> body, String... fields) {
        Map<Object, Object> copy = new HashMap<>(body);
        for (String field : fields) {
            if (field.startsWith("keeps.")) {
                List<Object> keeps = new ArrayList<>(Json.list(copy.get("keeps")));
                int index = Integer.parseInt(field.replace("keeps.", ""));
                keeps.set(index, marked(Json.map(keeps.get(index)), "token"));
                copy.put("keeps", keeps);
            } else {
                copy.put(field.equals("token") ? "verified" : field + "Verified", true);
            }
        }
        return copy;
    }

    private synchronized Map<String, ?> answer(String method, Map<?, ?> body, FakeWrite write, long now) {
        return switch (method) {
            case "/v1/sync" -> sync(FakeRequest.of(body, "run", "position", "wait_ms", "after", "tokens"), now);
            case "Logout" -> write.logout(body);
            case "Revoke" -> write.revoke(body);
            case "Block" -> write.block(body);
            case "Unblock" -> write.unblock(body);
            case "Check" -> check(FakeRequest.of(body, "token", "verified", "payload", "keyId", "freshness"), now);
            case "Rotate" -> rotate(FakeRequest.of(body, "token", "verified", "payload", "keyId", "grace"), now);
            case "Explain" -> explain();
            default -> throw new NotImitatedError("the method " + method);
        };
    }

    private Map<String, ?> sync(FakeRequest request, long now) {
        List<?> answers = Json.list(request.get("tokens")).stream()
                .map(item -> verdict(FakeRequest.of(item, "signed", "payload", "key_id"), now)).toList();
        return Map.of("run", "fake", "position", 0, "changed", List.of(), "fresh_ms", FRESH, "holds", true,
                "answers", answers);
    }

    private Map<String, ?> verdict(FakeRequest item, long now) {
        FakeToken token;
        try {
            token = item.has("signed") ? tokens.signed(item.text("signed")) : tokens.payload(item.text("payload"));
        } catch (FakeRefusal unreadable) {
            return Map.of("verdict", "unknown", "cause", "malformed", "hint", unreadable.getMessage());
        }
        if (rules.rejects(token, token.issued(), now)) {
            return Map.of("verdict", "revoked");
        }
        String aged = token.aged(now);
        if ("expired".equals(aged) && token.retained(now)) {
            return Map.of("verdict", aged, "retained", true);
        }
        return !"lifetime".equals(aged) ? Map.of("verdict", aged == null ? "active" : aged) : Map.of(
                "verdict", "unknown", "cause", aged, "hint", "the token has no iat, and no exp within tokenLifetime");
    }

    private Map<String, ?> check(FakeRequest request, long now) {
        FakeToken token = renewed(request, now);
        if (rules.rejects(token, token.issued(), now)) {
            return Map.of("verdict", "VERDICT_REVOKED");
        }
        return token.aged(now) == null ? Map.of("verdict", "VERDICT_ACTIVE") : Map.of("unknownCause", token.aged(now));
    }

    /** The client calls it only to learn whether the node has a key. */
    private Map<String, ?> explain() {
        if (settings.noIssuer()) {
            throw FakeRefusal.unverified();
        }
        return Map.of();
    }

    private Map<String, ?> rotate(FakeRequest request, long now) {
        String grace = request.has("grace") ? request.text("grace") : "30s";
        double seconds = grace.matches("\\d+(\\.\\d+)?s") ? Double.parseDouble(grace.replace("s", "")) : 0;
        if (seconds < 1 || seconds > MAX_GRACE) {
            throw FakeRefusal.invalid("out_of_range", "grace: 1 s to 400 days");
        }
        return rotations.rotate(renewed(request, now), (long) Math.ceil(seconds), now);
    }

    /** Returns the token of Check or Rotate. A node verifies a whole token, so its exp counts. */
    private FakeToken renewed(FakeRequest request, long now) {
        request.requireOneOf("token", "payload");
        if (request.has("payload")) {
            return tokens.payload(new String(Base64.getDecoder().decode(request.text("payload")), UTF_8));
        }
        FakeToken token = tokens.raw(request);
        if (token.lapsed(now)) {
            throw FakeRefusal.precondition("expired", "the token has expired");
        }
        return token;
    }
}
