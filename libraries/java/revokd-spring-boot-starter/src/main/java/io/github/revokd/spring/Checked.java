package io.github.revokd.spring;

import org.springframework.security.authentication.AuthenticationManager;
import org.springframework.security.authentication.AuthenticationManagerResolver;
import org.springframework.security.core.Authentication;
import org.springframework.security.oauth2.jwt.Jwt;
import org.springframework.security.oauth2.jwt.JwtDecoder;

/** Marks what asks revokd already. Its members wrap the verifiers that block; {@link Monos} has the others. */
interface Checked {
    record Decoder(Hooks hooks, JwtDecoder verifier) implements JwtDecoder, Checked {
        @Override
        public Jwt decode(String token) {
            Jwt jwt = verifier.decode(token);
            if (!Jwts.mock(jwt)) {
                Jwts.token(jwt).allow(hooks.revokd(), Request.current(), Jwts::denial);
            }
            return jwt;
        }
    }

    record Manager(Hooks hooks, AuthenticationManager verifier) implements AuthenticationManager, Checked {
        @Override
        public Authentication authenticate(Authentication sent) {
            Attempt attempt = Attempt.of(sent, Request.current());
            if (attempt == null) {
                return verifier.authenticate(sent);
            }
            Request outer = Request.OF_THREAD.get();
            Request.OF_THREAD.set(attempt.request()); // Also outside a request, a decoder notes its check there.
            try {
                Authentication user = verifier.authenticate(sent);
                if (user == null) {
                    return null;
                }
                Token token = attempt.unchecked(user);
                if (token != null) {
                    token.allow(hooks.revokd(), attempt.request(), attempt::denial);
                }
                attempt.request().authenticated(attempt.token(), verifier);
                return user;
            } finally {
                Request.OF_THREAD.set(outer);
            }
        }
    }

    record Resolver<C>(Hooks hooks, AuthenticationManagerResolver<C> resolver)
            implements AuthenticationManagerResolver<C>, Checked {
        @Override
        public AuthenticationManager resolve(C context) {
            return (AuthenticationManager) hooks.checked("AuthenticationManager", resolver.resolve(context));
        }
    }
}
