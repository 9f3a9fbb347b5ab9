package io.github.revokd.spring;

import java.util.Collection;
import java.util.Collections;
import java.util.List;
import java.util.Locale;
import java.util.Objects;
import java.util.stream.Stream;

/** What an inferred logout revokes beside the login, such as a refresh token. */
final class InferredTokens {
    private InferredTokens() { }

    /** Returns the JWTs in the cookies, headers and parameters whose names have the word refresh. */
    static List<Token> refresh(Request request) {
        return Logins.in(request, place -> place.toLowerCase(Locale.ROOT).contains("refresh"));
    }

    /**
     * Returns the user's other JWTs in the places that the client chooses. One of another user may be a second
     * account's. The login may be empty.
     *
     * @param ownFilter the login may be that of an own filter, which can read any cookie or parameter
     * @param cookies the names of the cookies that the response sets or deletes
     */
    static List<Token> ofClient(List<Token> login, Request request, boolean ownFilter, Collection<String> cookies) {
        List<Token> refresh = refresh(request);
        List<Token> outsideHeaders = Logins.in(request, place -> place.contains(" "));
        List<Token> deleted = Logins.in(request,
                place -> cookies.stream().anyMatch(name -> place.equals(Request.COOKIE + " " + name)));
        // A token that has ended authenticates nobody, but its session may go on. It cannot be a gateway's current one.
        List<Token> ended = Logins.sent(request).stream()
                .filter(token -> login.isEmpty() && (Unverified.expired(token) || !request.hidden.shows(token.value())))
                .toList();
        List<String> users = Stream.of(login, deleted, ended).flatMap(List::stream)
                .map(token -> Unverified.claim(token, "sub")).filter(Objects::nonNull).toList();

        boolean anyCookie = ownFilter && Collections.disjoint(login, Logins.inHeader(request));
        return Stream.of(refresh, outsideHeaders, ended).flatMap(List::stream).distinct()
                .filter(token -> users.isEmpty() || Unverified.claim(token, "sub") == null
                        ? anyCookie || refresh.contains(token) : users.contains(Unverified.claim(token, "sub")))
                .toList();
    }
}
