package io.github.revokd.spring;

import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import org.springframework.security.core.Authentication;

/** The headers, cookies and parameters in which the application's own filters have named a login so far. */
final class Places {
    private static final int MAX = 64; // If a filter reads every cookie, clients choose the names.

    final Set<String> known = ConcurrentHashMap.newKeySet();

    /** A token that is in two places does not tell which one the filter reads. */
    void learn(Token login, Request request) {
        List<String> places = request.sent().filter(part -> part.getValue().contains(login.value()))
                .flatMap(Request::split).filter(place -> place.getValue().contains(login.value()))
                .map(Map.Entry::getKey).toList();
        if (places.size() == 1 && !known.containsAll(places) && known.size() < MAX) {
            known.addAll(places);
        }
    }

    List<Token> tokens(Request request) {
        return Logins.in(request, known::contains);
    }

    /** Returns the tokens that the logout of an authenticated request revokes. */
    List<Token> toLogOut(Authentication user, Request request) {
        Token named = Logins.named(user, request);
        if (named != null) {
            return List.of(named);
        }
        if (request.ownLogin) {
            return guess(List.copyOf(request.found), user, request);
        }
        return Logins.isUser(user) && known.isEmpty() ? Logins.inHeader(request) : List.of();
    }

    /** Returns the expired tokens where logins are. They authenticate nobody, but their sessions may go on. */
    List<Token> expired(Request request) {
        return (known.isEmpty() ? Logins.inHeader(request) : tokens(request)).stream().filter(Unverified::expired)
                .toList();
    }

    /** A wrong choice of Authorization would leave the login valid, and revoke a gateway's token. */
    static List<Token> guess(List<Token> found, Authentication user, Request request) {
        List<Token> login = Logins.preferHeader(found, request);
        List<Token> outsideHeaders = Logins.in(request, place -> place.contains(" "));
        if (user != null && login.stream().noneMatch(token -> Logins.isOf(token, user)) && found.stream()
                .filter(token -> !login.contains(token) && !Unverified.sharesUser(token, login))
                .anyMatch(token -> Logins.isOf(token, user)
                        || outsideHeaders.contains(token) && Unverified.claim(token, "sub") != null)) {
            throw new Bypassed("a logout has JWTs of several users, and cannot tell which is the login:"
                    + " call RevokdFilter.accepts or RevokdWebFilter.accepts where you verify it");
        }
        return login;
    }
}
