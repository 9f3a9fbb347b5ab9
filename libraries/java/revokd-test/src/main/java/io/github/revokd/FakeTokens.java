package io.github.revokd;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.util.Base64;
import java.util.HashMap;
import java.util.HashSet;
import java.util.Map;
import java.util.Set;

/** Reads the tokens of calls, and keeps what a node learns from them: whether a write by id can match any. */
final class FakeTokens {
    private final FakeSettings settings;
    private final Map<String, FakeToken> mocks = new HashMap<>(); // the latest for each token value
    private final Set<Map<?, ?>> mockClaims = new HashSet<>();
    private final Set<FakeToken> seen = new HashSet<>();

    FakeTokens(FakeSettings settings) {
        this.settings = settings;
    }

    /** Makes a token value that is no JWT stand for these claims. */
    void mock(String value, Map<String, ?> claims) {
        FakeToken token = FakeToken.of(settings, Json.write(claims), null, true);
        mocks.put(value, token);
        mockClaims.add(token.claims());
    }

    /** Reads the member token. */
    FakeToken raw(FakeRequest request) {
        return raw(request.text("token"), request.is("verified"));
    }

    /** Reads a whole token. Its signature is not verified, so a node with a key takes it even if it is not marked. */
    FakeToken raw(String text, boolean verified) {
        String token = text.strip().replaceFirst("(?i)^Bearer +", "");
        FakeToken mock = mocks.get(token);
        if (mock != null || token.matches("[\\w-]+\\.[\\w-]+\\.[\\w-]*")) {
            if (settings.noIssuer() && !verified) {
                throw FakeRefusal.unverified();
            }
            return mock != null ? saw(mock) : signed(token.substring(0, token.lastIndexOf('.')));
        }

        if (token.matches("(?s).*ey[\\w-]+\\..*")) {
            throw new NotImitatedError("a token that is encrypted, or stands inside other text");
        }
        throw FakeRefusal.invalid(token.isEmpty() ? "missing" : "malformed", "the token is not a JWT");
    }

    /** Reads a token up to its second dot. */
    FakeToken signed(String text) {
        String[] parts = text.split("\\.", -1);
        try {
            if (parts.length == 2 && !Json.object(decode(parts[0])).isEmpty()) {
                return saw(FakeToken.of(settings, decode(parts[1]), text, false));
            }
        } catch (IllegalArgumentException notBase64) {
            throw FakeRefusal.invalid("malformed", "the token is not in base64url");
        }
        throw FakeRefusal.invalid("malformed", "the token is not a JWT");
    }

    FakeToken payload(String json) {
        return saw(FakeToken.of(settings, json, null, mockClaims.contains(Json.object(json))));
    }

    /** Reports whether a cutoff would reject every later login, as far as the tokens so far tell. */
    boolean lockout() {
        return !seen.isEmpty() && seen.stream().allMatch(FakeToken::lacksIssueTime);
    }

    /** Reports whether no token so far could have had this id in that claim. */
    boolean voids(String claim, Object id) {
        boolean numeric = id.toString().matches("-?\\d+") || FakeIds.UUID.matcher(id.toString()).matches();
        return !seen.isEmpty() && seen.stream().map(token -> token.value(claim)).allMatch(held -> held == null
                || held.equals("") || numeric && claim.equals("sub") && held.toString().matches("[^@\\s]+@[^@\\s]+"));
    }

    private FakeToken saw(FakeToken token) {
        seen.add(token);
        return token;
    }

    private static String decode(String part) {
        return new String(Base64.getUrlDecoder().decode(part), UTF_8);
    }
}
