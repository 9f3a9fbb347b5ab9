package io.github.revokd;

import java.time.Instant;
import java.time.format.DateTimeParseException;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.stream.Stream;

/** One call of Logout, Revoke, Block or Unblock at the imitated node. */
final class FakeWrite {
    private static final long MAX_BLOCK = 400 * FakeSettings.DAY;
    private static final long NO_END = Long.MAX_VALUE / 2;
    private static final List<String> REASONS_TO_LOG_OUT = List.of(
            "REASON_CREDENTIAL_STOLEN", "REASON_TOKEN_REUSED", "REASON_PASSWORD_CHANGED", "REASON_USER_DELETED");
    private static final long MAX_ROUNDING = 1000; // Some issuers round iat up.
    private static final int MAX_KEEPS = 8;
    private static final int MAX_CLAIMS = 4;
    private static final String LOCKOUT =
            "the tokens have no iat, so the next login would be rejected too: add iat, or set tokenLifetime";
    private static final String SESSION = "LOGOUT_SCOPE_SESSION";
    private static final String EVERYWHERE = "LOGOUT_SCOPE_EVERYWHERE";
    private static final String OTHER_DEVICES = "LOGOUT_SCOPE_OTHER_DEVICES";

    long usableAfter; // the time from which a new login works, or 0

    private final FakeSettings settings;
    private final FakeRules rules;
    private final FakeTokens tokens;
    private final long now;
    private final List<Map<String, String>> notes = new ArrayList<>();
    private String outcome;
    private boolean stillBlocked;
    private FakeRefusal failure; // of a write that was stored, but may miss tokens

    FakeWrite(FakeSettings settings, FakeRules rules, FakeTokens tokens, long now) {
        this.settings = settings;
        this.rules = rules;
        this.tokens = tokens;
        this.now = now;
    }

    Map<String, Object> logout(Object json) {
        FakeRequest request = FakeRequest.of(json, "token", "verified", "who", "scope",
                "refreshToken", "refreshTokenVerified", "userClaim", "reason", "comment", "noWait");
        request.requireOneOf("token", "who");
        String scope = request.choice("scope", SESSION, EVERYWHERE, OTHER_DEVICES);
        if (request.has("who")) {
            logoutById(request, scope);
        } else if (scope.equals(SESSION)) {
            FakeToken refresh = refreshToken(request); // first, so that a refusal of the token replaces its own
            endSession(tokenOrFailure(request.text("token"), request.is("verified")));
            endSession(refresh);
            if (refresh != null && refresh.session().isEmpty()) { // A rotation may have given it a session.
                stored(rules.deny(Map.of("sid", FakeRotations.newFamily(refresh)), now + settings.maxSessionAge()));
            }
        } else {
            logoutByToken(request, scope);
        }
        return answer();
    }

    Map<String, Object> revoke(Object json) {
        FakeRequest request =
                FakeRequest.of(json, "token", "verified", "who", "match", "scope", "keeps", "reason", "comment");
        request.requireOneOf("token", "who", "match");
        requireReason(request);
        if (request.has("token")) {
            revokeByToken(request);
            return answer();
        }
        if (request.has("scope")) {
            throw FakeRefusal.invalid("conflict", "a scope needs a token");
        }
        Map<String, Object> match = target(request);
        boolean reusable = List.of("jti", "sid", settings.sessionClaim()).stream().noneMatch(match::containsKey)
                && FakeIds.FALLBACKS.get("sid").stream().noneMatch(match::containsKey);
        if (reusable || request.has("keeps")) {
            cut(match, now + 1, keeps(request));
        } else {
            stored(rules.deny(match, now + (match.containsKey("jti") ? settings.maxAge() : settings.maxSessionAge())));
        }
        return answer();
    }

    Map<String, Object> block(Object json) {
        FakeRequest request = FakeRequest.of(json, "who", "match", "expiresAt", "reason", "comment");
        request.requireOneOf("who", "match");
        requireReason(request);
        Map<String, Object> match = target(request);
        long end = request.has("expiresAt") ? time(request.text("expiresAt")) : NO_END;
        if (end != NO_END && end > now + MAX_BLOCK) {
            throw FakeRefusal.invalid("out_of_range", "a block ends within 400 days");
        }
        if (end + FakeSettings.SLACK <= now) {
            outcome = "OUTCOME_ALREADY_EXPIRED";
        } else {
            stored(rules.block(match, end, settings));
            if (REASONS_TO_LOG_OUT.contains(request.text("reason"))) {
                if (tokens.lockout()) {
                    throw new NotImitatedError("a block that logs out tokens without iat");
                }
                rules.cut(match, now + 1, List.of(), now + 1 + settings.maxAge());
            }
            failIfVoid();
        }
        return answer();
    }

    Map<String, Object> unblock(Object json) {
        FakeRequest request = FakeRequest.of(json, "who", "match", "reason", "comment");
        request.requireOneOf("who", "match");
        requireReason(request);
        Map<String, Object> match = target(request);
        if (!rules.blocked(match, now, settings)) {
            note("not_blocked", "there was no such block. Tokens that were revoked stay revoked");
            failIfVoid();
        }
        rules.unblock(match, settings);
        outcome = "OUTCOME_UNBLOCKED";
        return answer();
    }

    private void logoutById(FakeRequest request, String scope) {
        Map<?, ?> who = Json.map(request.get("who"));
        if (!scope.equals(EVERYWHERE) || who.containsKey("session")) {
            throw FakeRefusal.invalid("conflict", "a user id can only be logged out everywhere");
        }
        if (!who.containsKey("user")) {
            throw FakeRefusal.invalid("missing", "who.user must not be empty");
        }
        cut(who(who, request.has("userClaim") ? request.text("userClaim") : settings.userClaim()), now + 1, List.of());
        failIfVoid();
        endSession(refreshToken(request));
    }

    private void failIfVoid() {
        if (notes.stream().anyMatch(note -> note.get("kind").equals("void_claim"))) {
            failure = FakeRefusal.precondition("void", "no token so far has had such an id: see userClaim");
        }
    }

    private void logoutByToken(FakeRequest request, String scope) {
        FakeToken token = tokens.raw(request);
        Map<String, Object> user = user(token, request.text("userClaim"));
        if (user.isEmpty()) {
            throw FakeRefusal.invalid("missing", "the token names no user: set userClaim");
        }
        List<FakeToken> own = new ArrayList<>(List.of(token));
        FakeToken refresh = refreshToken(request);
        boolean foreign = refresh != null && !FakeRules.same(user, user(refresh, request.text("userClaim")), settings);
        if (refresh != null && !foreign) {
            own.add(refresh);
        }
        if (own.stream().anyMatch(FakeToken::lacksIssueTime)) {
            throw lockout();
        }
        long cutoff = now + 1;
        List<Map<String, Object>> keeps = new ArrayList<>();
        for (FakeToken one : own) {
            if (one.issued() > now + MAX_ROUNDING) {
                throw new NotImitatedError("a logout with a token from the future: give FakeRevokd the test's clock");
            }
            cutoff = Math.max(cutoff, one.issued() + 1);
            keeps.addAll(scope.equals(OTHER_DEVICES) ? keep(one) : List.of());
        }
        cut(user, cutoff, keeps);
        if (foreign) {
            endSession(scope.equals(EVERYWHERE) ? refresh : null);
            failure = FakeRefusal.precondition("incomplete", "the refresh token names another user, or none");
        }
    }

    private void revokeByToken(FakeRequest request) {
        FakeToken token = tokens.raw(request);
        String scope = request.choice("scope", "SCOPE_TOKEN", "SCOPE_SESSION", "SCOPE_SUBJECT");
        if (request.has("keeps") && !scope.equals("SCOPE_SUBJECT")) {
            throw new NotImitatedError("keeps with the scope " + scope);
        }
        if (scope.equals("SCOPE_TOKEN")) {
            denyToken(token);
            return;
        }
        Map<String, Object> match = scope.equals("SCOPE_SESSION") ? token.session() : token.user();
        if (match.isEmpty()) {
            throw FakeRefusal.invalid("missing", "the token has no claim for " + scope);
        }
        if (scope.equals("SCOPE_SESSION")) {
            stored(rules.deny(match, now + settings.maxSessionAge()));
        } else if (token.lacksIssueTime()) {
            throw lockout();
        } else {
            cut(match, now + 1, keeps(request));
        }
    }

    /** Revokes the session of a token, or else the token, which may be null. */
    private void endSession(FakeToken token) {
        if (token == null) {
            return;
        }
        if (!token.session().isEmpty()) {
            stored(rules.deny(token.session(), now + settings.maxSessionAge()));
            return;
        }
        denyToken(token);
        // Without a jti, a login in the same second would get the same token.
        if (!token.mock() && !FakeIds.isId(token.value("jti"))) {
            long issued = token.time("iat") == null ? now : Math.min(now, token.issued());
            usableAfter = Math.max(usableAfter, FakeRules.wholeSecond(issued + 1));
        }
    }

    private void denyToken(FakeToken token) {
        long end = token.time("exp") == null ? now + MAX_BLOCK : token.time("exp");
        if (end + FakeSettings.SLACK <= now) {
            outcome = outcome == null ? "OUTCOME_ALREADY_EXPIRED" : outcome;
        } else {
            token.itself().forEach(match -> stored(rules.deny(match, end)));
        }
    }

    /** Callers pass the next millisecond: under a frozen clock, a token of this very moment is older than the write. */
    private void cut(Map<String, Object> match, long cutoff, List<Map<String, Object>> keeps) {
        if (tokens.lockout()) {
            throw lockout();
        }
        stored(rules.cut(match, cutoff, keeps, cutoff + settings.maxAge()));
        usableAfter = FakeRules.wholeSecond(cutoff);
        stillBlocked = rules.blocked(match, now, settings);
        if (stillBlocked) {
            note("still_blocked", "a block is in force, so later tokens are rejected too");
        }
    }

    /** Returns null if there is none, or if it is refused. */
    private FakeToken refreshToken(FakeRequest request) {
        String text = request.text("refreshToken");
        return text.isEmpty() ? null : tokenOrFailure(text, request.is("refreshTokenVerified"));
    }

    /** Returns null if the token is refused, which fails the call after the rest is done. */
    private FakeToken tokenOrFailure(String text, boolean verified) {
        try {
            return tokens.raw(text, verified);
        } catch (FakeRefusal refusal) {
            failure = refusal;
            return null;
        }
    }

    private List<Map<String, Object>> keeps(FakeRequest request) {
        List<?> given = Json.list(request.get("keeps"));
        if (given.size() > MAX_KEEPS) {
            throw FakeRefusal.invalid("too_large", "at most " + MAX_KEEPS + " keeps");
        }
        List<Map<String, Object>> keeps = new ArrayList<>();
        for (Object item : given) {
            try {
                FakeToken token = tokens.raw(FakeRequest.of(item, "token", "verified"));
                if (token.lapsed(now)) {
                    note("keep_ignored", "a token to keep has expired");
                } else {
                    keeps.addAll(keep(token));
                }
            } catch (FakeRefusal unreadable) {
                note("keep_ignored", unreadable.getMessage());
            }
        }
        return keeps;
    }

    private List<Map<String, Object>> keep(FakeToken token) {
        if (rules.rejects(token, token.issued(), now)) {
            note("keep_ignored", "a token to keep is revoked already");
            return List.of();
        }
        return token.session().isEmpty() ? token.itself() : List.of(token.session());
    }

    private Map<String, Object> target(FakeRequest request) {
        return request.has("who") ? who(request.get("who"), settings.userClaim()) : match(request.get("match"));
    }

    private Map<String, Object> who(Object json, String userClaim) {
        FakeRequest who = FakeRequest.of(json, "user", "session", "client", "tenant", "issuer");
        Map<String, Object> match = new HashMap<>();
        Map.of("user", userClaim, "session", settings.sessionClaim(), "client", "client_id", "tenant", "tenant_id")
                .forEach((role, claim) -> {
                    if (who.has(role)) {
                        match.put(claim, FakeIds.checked("who." + role, who.get(role)));
                    }
                });
        if (match.isEmpty()) {
            throw FakeRefusal.invalid("missing", "who needs a user, a session, a client or a tenant");
        }
        if (match.keySet().stream().anyMatch(claim -> tokens.voids(claim, match.get(claim)))) {
            note("void_claim", "no token so far has had such an id, so this matches none of them");
        }
        if (who.has("issuer")) {
            match.put("iss", who.text("issuer"));
        }
        return match;
    }

    private static Map<String, Object> match(Object json) {
        Map<String, Object> match = new HashMap<>();
        Json.map(FakeRequest.of(json, "claims").get("claims")).forEach((name, value) -> {
            if (name.toString().matches("(header|token)\\..*|iat|exp|nbf")) {
                throw new NotImitatedError("a match on " + name);
            }
            match.put(name.toString(), name.equals("iss") ? value : FakeIds.checked("match." + name, value));
        });
        if (match.size() > MAX_CLAIMS || match.keySet().stream().allMatch("iss"::equals)) {
            throw new NotImitatedError("a match for all tokens of an issuer, or with over " + MAX_CLAIMS + " claims");
        }
        return match;
    }

    private static Map<String, Object> user(FakeToken token, String claim) {
        return claim.isEmpty() ? token.user() : token.role(claim, claim);
    }

    private static void requireReason(FakeRequest request) {
        request.choice("reason", Stream.of(Reason.values()).map(reason -> "REASON_" + reason).toArray(String[]::new));
    }

    private static long time(String text) {
        try {
            return Instant.parse(text).toEpochMilli();
        } catch (DateTimeParseException | ArithmeticException error) {
            throw FakeRefusal.invalid("malformed", "expiresAt: want a time in RFC 3339");
        }
    }

    private static FakeRefusal lockout() {
        return FakeRefusal.precondition("lockout", LOCKOUT);
    }

    private void stored(boolean news) {
        if (news) {
            outcome = "OUTCOME_REVOKED";
        } else if (outcome == null) {
            outcome = "OUTCOME_COVERED";
        }
    }

    private void note(String kind, String message) {
        notes.add(Map.of("kind", kind, "message", message));
    }

    private Map<String, Object> answer() {
        if (failure != null) {
            throw failure;
        }
        Map<String, Object> answer = new HashMap<>(Map.of("outcome", outcome, "notes", notes));
        answer.put("receipt", FakeNode.RECEIPT);
        if (usableAfter > 0 && !stillBlocked) {
            answer.put("usableAfter", Instant.ofEpochMilli(usableAfter).toString());
        }
        return answer;
    }
}
