package io.github.revokd;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.text.Normalizer;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Set;
import java.util.regex.Pattern;

/** Which claims name a user, a session, a client and a tenant, and which values are one id. See docs/api/who.md. */
final class FakeIds {
    private static final String XML = "http://schemas.xmlsoap.org/ws/2005/05/identity/claims/";

    /** The claims that count, in this order, if a token lacks the usual one. */
    static final Map<String, List<String>> FALLBACKS = Map.of(
            "sub", List.of("user_id", "userId", "uid", "_id", "id", "/user/id", "/user/_id", "nameid",
                    XML + "nameidentifier", "username", "unique_name", XML + "name", "email", "userID", "UserId",
                    "UserID", "userid", "/data/user/id", "/https:~1~1hasura.io~1jwt~1claims/x-hasura-user-id",
                    "user_name", "userName", "Username"),
            "sid", List.of("session_id", "session_state", "origin_jti", "sessionId", "sessionID", "SessionId",
                    "sessionid", "sessionHandle"),
            "client_id", List.of("azp", "appid", "cid", "clientId", "clientID", "ClientId"),
            "tenant_id", List.of("tid", "org_id", "/o/id", "/firebase/tenant", "urn:zitadel:iam:user:resourceowner:id",
                    "tenantId", "tenantID", "TenantId", "tenantid", "tId",
                    "http://schemas.microsoft.com/identity/claims/tenantid", "tenant", "orgId", "orgID", "OrgID",
                    "orgid", "org_code", "organization_id", "organizationId"));
    static final Pattern UUID = Pattern.compile("\\p{XDigit}{8}(-\\p{XDigit}{4}){3}-\\p{XDigit}{12}");

    private static final int MAX_BYTES = 512;
    private static final Set<String> NULLS = Set.of("undefined", "null", "NaN", "[object Object]", "[object Undefined]",
            "[object Null]", "None", "<nil>", "%!s(<nil>)", "(null)");
    /** A superset of the ids that a node cleans up or reads as a printed float. */
    private static final Pattern UNTIDY = Pattern.compile("(?is)[\\s\\p{Z}'=%$\\p{Pi}\\p{Ps}].*|.*[\\s\\p{Z},;>]"
            + "|.*([\\p{C}\\u2010-\\u2013\\u2212\"`]|ey[\\w-]+\\.[\\w-]+\\.).*|bearer( .*)?|mailto:.*"
            + "|-?\\d+\\.\\d+|-?\\d(\\.\\d+)?e[+-]?\\d{1,3}");

    private FakeIds() { }

    static boolean isId(Object value) {
        return value instanceof Long || value instanceof String text && !text.isEmpty();
    }

    /** Returns an id of a request if a node takes it as it is. */
    static String checked(String field, Object value) {
        if (!(value instanceof String id)) {
            throw new NotImitatedError("a " + field + " that is not a string");
        }
        if (id.isBlank()) {
            throw FakeRefusal.invalid("missing", field + " must not be empty");
        }
        if (NULLS.contains(id)) {
            throw FakeRefusal.invalid("malformed", field + " is what a program writes for a missing value");
        }
        if (UNTIDY.matcher(id).matches() || id.getBytes(UTF_8).length > MAX_BYTES) {
            throw new NotImitatedError("a " + field + " that needs cleaning up, such as one with quotes or spaces");
        }
        return id;
    }

    /** Reports whether a value that a write has for a claim means the value of a token. */
    static boolean same(String claim, Object written, Object held, String userClaim) {
        if (written.equals(held)) {
            return true;
        }
        if (!isId(written) || !isId(held) || claim.equals("iss") || claim.startsWith("token.")) {
            return false;
        }
        String one = written.toString();
        String other = held.toString();
        if (UUID.matcher(one).matches() && (claim.equals("jti") || claim.equals("sid"))) {
            return one.toLowerCase(Locale.ROOT).equals(other);
        }
        if (claim.equals("jti")) {
            return false;
        }
        return one.equals(other) || namesSomebody(claim, userClaim) && spellings(one).contains(other);
    }

    private static List<String> spellings(String id) {
        return UUID.matcher(id).matches() ? List.of(id.toLowerCase(Locale.ROOT), id.toUpperCase(Locale.ROOT))
                : List.of(Normalizer.normalize(id, Normalizer.Form.NFC), Normalizer.normalize(id, Normalizer.Form.NFD));
    }

    private static boolean namesSomebody(String claim, String userClaim) {
        return claim.equals(userClaim) || !claim.equals("sid") && FALLBACKS.containsKey(claim)
                || FALLBACKS.values().stream().anyMatch(names -> names.contains(claim));
    }
}
