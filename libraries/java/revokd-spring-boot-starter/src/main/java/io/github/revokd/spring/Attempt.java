package io.github.revokd.spring;

import io.github.revokd.RevokdException;
import org.springframework.security.authentication.BadCredentialsException;
import org.springframework.security.core.Authentication;
import org.springframework.security.oauth2.server.resource.InvalidBearerTokenException;

/**
 * One call of an authentication manager with a JWT.
 *
 * @param bearer it comes from a resource server, and not from a converter of the application's own
 * @param earlier what the request had allowed before
 */
record Attempt(Token token, boolean bearer, Request request, Token earlier) {
    /** Returns null for other credentials. Call it first, because a manager may erase them. */
    static Attempt of(Authentication sent, Request request) {
        Token token = Token.parse(sent.getCredentials());
        boolean bearer = Internals.kinds(sent).contains("BearerTokenAuthenticationToken");
        return token == null ? null : new Attempt(token, bearer, request, request.allowed);
    }

    /** Returns what is left to check after the manager has authenticated this user, or null. */
    Token unchecked(Authentication user) {
        Token inside = request.allowed == earlier ? null : request.allowed;
        if (token.signed()) {
            return token.equals(inside) ? null : token;
        }
        if (inside != null || Internals.kinds(user).contains("BearerTokenAuthentication")) { // It was introspected.
            return null;
        }
        Token jwt = Logins.jwt(user);
        return jwt == null && bearer ? token : jwt; // Without its claims an encrypted token is unknown.
    }

    RuntimeException denial(RevokdException denied) {
        return bearer ? ResourceServer.denial(denied) : new BadCredentialsException(denied.publicMessage(), denied);
    }

    /** A class of its own, because not every application has the jar. */
    private static final class ResourceServer {
        static RuntimeException denial(RevokdException denied) {
            return new InvalidBearerTokenException(denied.publicMessage(), denied);
        }
    }
}
