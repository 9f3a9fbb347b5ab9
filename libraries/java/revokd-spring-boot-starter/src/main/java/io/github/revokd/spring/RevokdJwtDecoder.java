package io.github.revokd.spring;

import io.github.revokd.Revokd;
import java.time.Duration;
import org.springframework.security.oauth2.jwt.Jwt;
import org.springframework.security.oauth2.jwt.JwtDecoder;

/**
 * Asks revokd about each token that another decoder has verified. A revoked token is a BadJwtException. A token that
 * cannot be judged is a RevokdException.Unknown, which {@link RevokdFilter} answers with 503.
 */
public final class RevokdJwtDecoder implements JwtDecoder, Checked {
    private final Revokd revokd;
    private final JwtDecoder verifier;
    private final Verified verified;

    public RevokdJwtDecoder(Revokd revokd, JwtDecoder verifier) {
        this(revokd, verifier, Duration.ZERO);
    }

    /** With remember, the verifier does not see the same token again for that long. Revocations count as before. */
    public RevokdJwtDecoder(Revokd revokd, JwtDecoder verifier, Duration remember) {
        this.revokd = revokd;
        this.verifier = verifier;
        verified = new Verified(remember);
    }

    @Override
    public Jwt decode(String token) {
        Jwt known = verified.get(token);
        Jwt jwt = known == null ? verified.put(token, verifier.decode(token)) : known;
        Jwts.token(jwt).allow(revokd, Request.current(), Jwts::denial);
        return jwt;
    }
}
