package io.github.revokd;

import java.math.BigDecimal;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.stream.Stream;

/**
 * A token as a node reads it.
 *
 * @param payload the JSON of the claims
 * @param signed the raw token without its signature, or null if only the claims are known
 * @param mock it comes from Spring Security's jwt(), which sets no times
 */
record FakeToken(FakeSettings settings, String payload, Map<?, ?> claims, String signed, boolean mock) {
    /** The time of issue of a token that has none. Every cutoff revokes it. */
    static final long UNDATED = Long.MIN_VALUE;
    /** Stands for a token without jti in checks that have the raw token. */
    static final String TEXT = "token.sha256";
    /** Stands for it, together with its user or session, in checks that have only the claims. */
    static final String TIMES = "token.times";

    private static final double MAX_SECONDS = 1e11;
    private static final long MAX_AHEAD = 60_000;

    static FakeToken of(FakeSettings settings, String payload, String signed, boolean mock) {
        FakeToken token = new FakeToken(settings, payload, Json.object(payload), signed, mock);
        if (token.claims.isEmpty() && !payload.strip().equals("{}")) {
            throw FakeRefusal.invalid("malformed", "the claims are not a JSON object");
        }
        for (String claim : List.of("act", "orig_iat")) {
            if (token.claims.containsKey(claim)) {
                throw new NotImitatedError("tokens with the claim " + claim);
            }
        }
        token.user();
        return token;
    }

    /** Returns a claim, or the one that counts in its place. Null if there is none. */
    Object value(String name) {
        Object own = switch (name) {
            case TEXT -> signed;
            case TIMES -> signed != null || FakeIds.isId(claims.get("jti")) ? null : times();
            case "iss" -> claims.get("iss") == null ? "" : claims.get("iss");
            default -> member(name);
        };
        if (own != null && !own.equals("") || !FakeIds.FALLBACKS.containsKey(name)) {
            return own;
        }
        List<Object> others = FakeIds.FALLBACKS.get(name).stream().map(this::member).toList();
        if (others.stream().anyMatch(Double.class::isInstance)) {
            throw new NotImitatedError("a float in place of the claim " + name);
        }
        return Stream.concat(others.stream().filter(FakeIds::isId), others.stream().filter(List.class::isInstance))
                .findFirst().orElse(null);
    }

    /** Returns the match for the token's user, which is empty if it names none. */
    Map<String, Object> user() {
        return role(settings.userClaim(), "sub");
    }

    Map<String, Object> session() {
        return role(settings.sessionClaim(), "sid");
    }

    /** Returns the matches for this token alone. */
    List<Map<String, Object>> itself() {
        if (FakeIds.isId(claims.get("jti"))) {
            return List.of(Map.of("jti", claims.get("jti")));
        }
        if (!mock && time("iat") == null && time("exp") == null) {
            throw FakeRefusal.invalid("not_allowed", "the token has neither jti, iat nor exp: add exp to your tokens");
        }
        Map<String, Object> byClaims = new HashMap<>(role("sub", "sub"));
        if (byClaims.isEmpty()) {
            byClaims.putAll(role("sid", "sid"));
        }
        byClaims.put(TIMES, times());
        return signed == null ? List.of(byClaims) : List.of(Map.of(TEXT, signed), byClaims);
    }

    /** Returns the time of issue in Unix milliseconds. */
    long issued() {
        if (time("iat") != null) {
            return time("iat");
        }
        return mock || time("exp") == null || settings.tokenLifetime() == 0 ? UNDATED
                : time("exp") - settings.tokenLifetime();
    }

    /** Reports whether a cutoff would reject the user's next token too. */
    boolean lacksIssueTime() {
        return issued() == UNDATED && !mock;
    }

    /** Returns "expired" or "lifetime" if the token's times keep it from being active, and otherwise null. */
    String aged(long now) {
        Long iat = time("iat");
        Long exp = time("exp");
        if (exp != null && exp + FakeSettings.SLACK < now || iat != null && now - iat > settings.maxAge()) {
            return "expired";
        }
        return iat == null && !mock && (exp == null || exp - settings.maxAge() > now + MAX_AHEAD) ? "lifetime" : null;
    }

    /** Reports whether a logout of the token's session or user would still be held. */
    boolean retained(long now) {
        return !session().isEmpty() && time("iat") != null && now - time("iat") <= settings.maxAge();
    }

    /** Reports whether a node that verifies the token finds it expired. */
    boolean lapsed(long now) {
        return time("exp") != null && time("exp") <= now;
    }

    /** Returns a claim in Unix milliseconds, or null. */
    Long time(String name) {
        Object value = claims.get(name);
        if (value == null) {
            return null;
        }
        if (!(value instanceof Number seconds) || seconds.doubleValue() < 0 || seconds.doubleValue() >= MAX_SECONDS) {
            throw new NotImitatedError("a claim " + name + " that is not in Unix seconds");
        }
        return new BigDecimal(seconds.toString()).movePointRight(3).longValue();
    }

    /** Returns a copy with another value for a claim. Null removes the claim. */
    FakeToken with(String name, Object value) {
        Map<Object, Object> changed = new HashMap<>(claims);
        changed.put(name, value);
        return new FakeToken(settings, payload, changed, signed, mock);
    }

    @Override
    public String toString() {
        return "a token";
    }

    private String times() {
        return Stream.of("iat", "exp").map(name -> time(name) == null ? "" : time(name) / 1000).toList().toString();
    }

    /** Returns the match for the first of the two claims that has an id. */
    Map<String, Object> role(String configured, String usual) {
        for (String name : List.of(configured, usual)) {
            Object value = value(name);
            if (FakeIds.isId(value)) {
                return Map.of(name, value);
            }
            if (value != null && !value.equals("")) {
                throw new NotImitatedError("a claim " + name + " that is an object, a list, a float or a boolean");
            }
        }
        return Map.of();
    }

    /** A name that begins with a slash is a JSON pointer. */
    private Object member(String name) {
        if (!name.startsWith("/")) {
            return claims.get(name);
        }
        Object value = claims;
        for (String step : name.substring(1).split("/")) {
            if (value instanceof List<?> && step.matches("\\d+")) {
                throw new NotImitatedError("a path into a list");
            }
            value = Json.map(value).get(step.replace("~1", "/").replace("~0", "~"));
        }
        return value;
    }
}
