package io.github.revokd.spring;

import java.util.Collection;
import java.util.Collections;
import java.util.List;
import java.util.Objects;
import java.util.stream.Stream;

/** What an inferred logout revokes beside the login, such as a refresh token. */
final class InferredTokens {
    private InferredTokens() { }

    /**
     * Returns the user's other JWTs in the places that the client chooses. One of another user may be a second
     * account's. The login may be empty.
     *
     * @param ownFilter the login may be that of an own filter, which can read any cookie or parameter
     * @param cookies the names of the cookies that the response sets or deletes
     * @param refresh the tokens whose places have the name of a refresh token
     * @param expired stand in for a missing login. They add tokens and exclude none, because nobody has verified them
     */
    static List<Token> ofClient(List<Token> login, Request request, boolean ownFilter, Collection<String> cookies,
            List<Token> refresh, List<Token> expired) {
        List<Token> outsideHeaders = Logins.in(request, place -> place.contains(" "));
        List<Token> deleted = Logins.in(request,
                place -> cookies.stream().anyMatch(name -> place.equals(Request.COOKIE + " " + name)));
        List<String> users = Stream.concat(login.stream(), deleted.stream())
                .map(token -> Unverified.claim(token, "sub")).filter(Objects::nonNull).toList();

        boolean anyCookie = ownFilter && Collections.disjoint(login, Logins.inHeader(request));
        return Stream.of(refresh, outsideHeaders, expired).flatMap(List::stream).distinct()
                .filter(token -> expired.contains(token) || Unverified.sharesUser(token, expired)
                        || (users.isEmpty() || Unverified.claim(token, "sub") == null
                        ? anyCookie || refresh.contains(token) : users.contains(Unverified.claim(token, "sub"))))
                .toList();
    }
}
