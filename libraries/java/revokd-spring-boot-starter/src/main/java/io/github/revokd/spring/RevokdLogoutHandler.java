package io.github.revokd.spring;

import io.github.revokd.Keyless;
import io.github.revokd.Revokd;
import io.github.revokd.RevokdException;
import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpServletResponse;
import java.util.ArrayList;
import java.util.List;
import org.springframework.security.core.Authentication;
import org.springframework.security.web.authentication.logout.CookieClearingLogoutHandler;
import org.springframework.security.web.authentication.logout.LogoutHandler;

/**
 * Logs out the JWTs in the cookies and headers that it names, with their sessions. The starter then revokes no other
 * token of that request, and warns if the login stays valid. A token may be missing, expired, spent or revoked, and the
 * user may be null. It throws a RevokdException in an outage, and if nobody can verify a token.
 *
 * <p>If the node cannot verify a JWT, the logout revokes the others and fails with 400. It deletes the named cookies if
 * {@link #verifiedBy the application} rejects that JWT too, as with a former key. The handler throws if it finds more
 * than 16 tokens.
 */
public final class RevokdLogoutHandler extends StatedLogout<RevokdLogoutHandler> implements LogoutHandler {
    private final Revokd revokd;

    public RevokdLogoutHandler(Revokd revokd) {
        this.revokd = revokd;
    }

    @Override
    public void logout(HttpServletRequest http, HttpServletResponse response, Authentication user) {
        Request request = RevokdFilter.current(http);
        List<RevokdException.Refused> refusals = new ArrayList<>();
        Logouts logouts = begin(revokd, request);
        for (var write : logouts.writes()) {
            try {
                logouts.verification().logOut(verified -> revokd.write(write.apply(verified)));
            } catch (RevokdException.Refused refusal) { // A stale cookie must not save the others.
                refusals.add(refusal);
            }
        }
        if (!refusals.isEmpty()) {
            String[] cookies = deadCookies(request, logouts, refusals).join().toArray(String[]::new);
            new CookieClearingLogoutHandler(cookies).logout(http, response, user);
            throw Keyless.advise(refusals.get(refusals.size() - 1), ADVICE);
        }
        warnIfLoginSurvives(revokd, user, request);
    }
}
