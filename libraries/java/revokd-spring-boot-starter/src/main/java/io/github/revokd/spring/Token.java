package io.github.revokd.spring;

import static java.nio.charset.StandardCharsets.ISO_8859_1;

import io.github.revokd.Revokd;
import io.github.revokd.RevokdException;
import io.github.revokd.Verdict;
import java.util.Base64;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.function.Function;
import org.springframework.util.StringUtils;

/** A verified token. It has claims only if a node cannot read its value. This class needs no jar of Spring Security. */
record Token(String value, Map<String, Object> claims, String keyId) {
    Token(String value) {
        this(value, null, null);
    }

    /** Returns null unless these are a signed or encrypted JWT. A password or an opaque token may have dots too. */
    static Token parse(Object credentials) {
        if (!(credentials instanceof String text) || parts(text) != 3 && parts(text) != 5) {
            return null;
        }
        try {
            byte[] header = Base64.getMimeDecoder().decode(
                    text.substring(0, text.indexOf('.')).replace('-', '+').replace('_', '/'));
            return new String(header, ISO_8859_1).contains("\"alg\"") ? new Token(text) : null;
        } catch (IllegalArgumentException notBase64) {
            return null;
        }
    }

    /** Reports whether the value is a JWS. Spring's Jwt cannot tell: it has the inner header of a nested token. */
    boolean signed() {
        return parts(value) == 3;
    }

    Verdict check(Revokd revokd, Request request) {
        return claims == null ? revokd.check(value, request.after) : revokd.checkClaims(claims, keyId, request.after);
    }

    CompletableFuture<Verdict> checkAsync(Revokd revokd, Request request) {
        return claims == null ? revokd.checkAsync(value, request.after)
                : revokd.checkClaimsAsync(claims, keyId, request.after);
    }

    void allow(Revokd revokd, Request request, Function<RevokdException, RuntimeException> denial) {
        judge(check(revokd, request), request, denial);
    }

    /**
     * Throws what denial makes of Revoked and Expired. Unknown stays what it is, because an application that catches
     * the framework's exception would make 401 of it.
     */
    void judge(Verdict verdict, Request request, Function<RevokdException, RuntimeException> denial) {
        request.named.add(this);
        try {
            verdict.allow();
        } catch (RevokdException rejected) {
            request.rejected = rejected;
            request.hideIfRevoked(this, rejected);
            throw rejected instanceof RevokdException.Unknown ? rejected : denial.apply(rejected);
        }
        request.allowed = this;
    }

    @Override
    public String toString() {
        return "a token";
    }

    private static int parts(String text) {
        return StringUtils.countOccurrencesOf(text, ".") + 1;
    }
}
