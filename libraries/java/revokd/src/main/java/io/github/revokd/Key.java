package io.github.revokd;

import static java.nio.charset.StandardCharsets.ISO_8859_1;

import java.util.Base64;
import java.util.Map;
import java.util.Objects;

/**
 * What a verdict is about: a whole token, or the JSON of claims with their key id. Keys are comparable, so that a map
 * stays fast if many have one hash.
 */
record Key(String text, boolean claims, String keyId, int hash) implements Comparable<Key> {
    private static final int MAX_BYTES = 64 << 10;
    private static final int HASHED = 16;

    static Key ofToken(String token) {
        // The end of a signature is random. A hash of the whole token would cost more than the rest of a check.
        int hash = 0;
        for (int i = Math.max(0, Objects.requireNonNull(token, "token").length() - HASHED); i < token.length(); i++) {
            hash = 31 * hash + token.charAt(i);
        }
        return new Key(token, false, null, hash);
    }

    static Key ofClaims(Map<String, ?> claims, String keyId) {
        String text = Json.write(Objects.requireNonNull(claims, "claims"));
        return new Key(text, true, keyId, text.hashCode());
    }

    int length() {
        return text.length() + (keyId == null ? 0 : 6 * keyId.length()); // JSON needs up to 6 bytes for a character.
    }

    /** Returns the verdict for a text that must not be sent, or null. An opaque token, for example, is a secret. */
    Verdict unfit() {
        if (length() > MAX_BYTES) {
            return Verdict.unknown("malformed", "a token has at most " + MAX_BYTES + " bytes");
        }
        return claims || secondDot() > 0 && isPlain(0, text.length()) ? null
                : Verdict.unknown("malformed", "want a JWT with three parts; for an encrypted one, check its claims");
    }

    /** Returns a whole token without its signature. */
    String signed() {
        return text.substring(0, text.lastIndexOf('.'));
    }

    /** Returns the bytes that a stencil reads, or null if the token is too long, unfit or not encoded canonically. */
    byte[] payload() {
        if (length() > Memory.MAX_KEY) {
            return null;
        }
        if (claims) {
            return text.getBytes(ISO_8859_1);
        }
        int first = text.indexOf('.');
        int second = secondDot();
        if (second < 0 || !isPlain(0, first) || !isPlain(second, text.length())) { // The decoder sees to the rest.
            return null;
        }

        // The JDK's decoder accepts padding, and a last character with spare bits that are not 0.
        String encoded = text.substring(first + 1, second);
        int rest = encoded.length() % 4;
        char last = encoded.isEmpty() ? '=' : encoded.charAt(encoded.length() - 1);
        if (last == '=' || rest > 0 && (rest == 2 ? "AQgw" : "AEIMQUYcgkosw048").indexOf(last) < 0) {
            return null;
        }
        try {
            return Base64.getUrlDecoder().decode(encoded);
        } catch (IllegalArgumentException malformed) {
            return null;
        }
    }

    /** Writes an item of tokens for /v1/sync. The signature stays here. */
    void write(StringBuilder out) {
        out.append(claims ? "{\"payload\":" : "{\"signed\":");
        Json.quote(out, claims ? text : signed());
        if (keyId != null) {
            Json.quote(out.append(",\"key_id\":"), keyId);
        }
        out.append('}');
    }

    @Override
    public int hashCode() {
        return hash;
    }

    @Override
    public boolean equals(Object other) {
        return other instanceof Key key && claims == key.claims && text.equals(key.text)
                && Objects.equals(keyId, key.keyId);
    }

    @Override
    public int compareTo(Key other) {
        return text.compareTo(other.text);
    }

    @Override
    public String toString() {
        return claims ? "claims" : "a token";
    }

    /** Returns -1 unless the text has three parts. */
    private int secondDot() {
        int second = text.indexOf('.', text.indexOf('.') + 1);
        return text.indexOf('.', second + 1) < 0 ? second : -1;
    }

    private boolean isPlain(int from, int to) {
        for (int i = from; i < to; i++) {
            if (text.charAt(i) < ' ' || text.charAt(i) > '~') {
                return false;
            }
        }
        return true;
    }
}
