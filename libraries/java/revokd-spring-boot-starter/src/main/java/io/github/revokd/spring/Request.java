package io.github.revokd.spring;

import io.github.revokd.RevokdException;
import io.github.revokd.Verdict;
import io.github.revokd.spring.fallback.Hidden;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Map.Entry;
import java.util.Objects;
import java.util.Set;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.CopyOnWriteArraySet;
import java.util.function.BooleanSupplier;
import java.util.function.Supplier;
import java.util.stream.Stream;

/** What the filters and the verifiers share about one request. */
final class Request {
    static final ThreadLocal<Request> OF_THREAD = new ThreadLocal<>();
    static final String QUERY = "?";
    static final String COOKIE = "cookie";

    /** The header Revokd-After, or empty. */
    final String after;
    /** The tokens that the application has named, whatever their verdicts. */
    final Set<Token> named = new CopyOnWriteArraySet<>();
    /** The unnamed tokens that were found behind a filter of the application's own, and are not revoked. */
    final Set<Token> found = new CopyOnWriteArraySet<>();
    /** The revoked tokens that the rest of the request does not see, because a public route might renew them. */
    final Hidden hidden = new Hidden(new CopyOnWriteArrayList<>());
    /** Why they are hidden, or null. */
    volatile RevokdException revoked;
    /** Whether a handler has named the tokens of this logout, so that none is inferred. */
    volatile boolean statedLogout;
    /** On servlets, /logout precedes the filters that authenticate. These are the tokens that they would read. */
    volatile List<Token> laterLogins = List.of();
    /** Whether filters of the application's own have had the cookies. On servlets, /logout must run them for that. */
    volatile BooleanSupplier filtersReadCookies = () -> false;
    /** Whether a filter of the application's own has set the user. */
    volatile boolean ownLogin;
    /** The token that has passed last, or null. */
    volatile Token allowed;
    /** The token that has passed {@link RevokdFilter#accepts} last, or null. */
    volatile Token accepted;
    /** The first token that has authenticated a user, or null. A controller may verify others later. */
    volatile Token login;
    /** The login's authentication manager. Before a login on servlets, /logout sets a supplier that may block. */
    volatile Supplier<List<?>> managers = List::of;
    /** The login's manager, or else all of the filter chain. One may be a gateway's, so only handlers get these. */
    volatile Supplier<List<?>> handlerManagers = List::of;
    /** Why a token was rejected in a check whose request went on, or null. */
    volatile RevokdException rejected;
    /** The tokens that Spring Security's logout has revoked. */
    final Set<Token> loggedOut = new CopyOnWriteArraySet<>();
    /** On WebFlux, a publisher of the security context that checks whatever it loads, or null. */
    volatile Object checkedContext;
    /** On servlets, the user that a {@link LastFilter} has checked, or null. */
    volatile Object checkedUser;
    /** Whether a chain of Spring Security has authenticated the request. A later filter may only replace that user. */
    volatile boolean chainLogin;
    /** Whether that chain has no public route. */
    volatile boolean needsLogin;
    /** On WebFlux, the publisher of the security context that such a chain has set, or null. */
    volatile Object chainContext;

    private final String method;
    private final List<String> paths;
    private final Routes routes;
    private final Supplier<Stream<Entry<String, String>>> parts;

    /**
     * The paths are the whole one, and then what is left without the context's and the servlet's. The parts are the
     * headers by name, and the query as {@link #QUERY}.
     */
    Request(String method, List<String> paths, Routes routes, List<String> after,
            Supplier<Stream<Entry<String, String>>> parts) {
        this.method = method;
        this.paths = paths;
        this.routes = routes;
        this.after = String.join(",", after);
        this.parts = parts;
    }

    /** Returns one for a call outside the library's filters. */
    static Request none() {
        return new Request("", List.of(""), Routes.NONE, List.of(), Stream::empty);
    }

    static Request current() {
        return Objects.requireNonNullElseGet(OF_THREAD.get(), Request::none);
    }

    /** Returns the parts in which a login can be. */
    Stream<Entry<String, String>> sent() {
        return parts.get().filter(part -> !part.getKey().equalsIgnoreCase("Referer"));
    }

    /** Is sent with each cookie and parameter apart. The keys are like "x-token", "cookie jwt" and "? jwt". */
    Stream<Entry<String, String>> places() {
        return sent().flatMap(Request::split);
    }

    static Stream<Entry<String, String>> split(Entry<String, String> part) {
        String name = part.getKey().toLowerCase(Locale.ROOT);
        if (!name.equals(COOKIE) && !name.equals(QUERY)) {
            return Stream.of(Map.entry(name, part.getValue()));
        }
        return Stream.of(part.getValue().split(name.equals(COOKIE) ? ";" : "&"))
                .map(pair -> Map.entry(name + " " + pair.split("=", 2)[0].strip(), pair));
    }

    void hideIfRevoked(Token token, RevokdException why) {
        if (why instanceof RevokdException.Revoked && !routes.bothTokens().contains(paths.get(0))) {
            revoked = why;
            hidden.tokens().add(token.value());
        }
    }

    /** Reports whether the header, cookie or parameter of this name is hidden. Call it if a route requires that. */
    boolean hides(String name) {
        boolean hides = places().filter(place -> !hidden.shows(place.getValue())).map(Entry::getKey)
                .anyMatch(key -> key.equalsIgnoreCase(name) || key.endsWith(" " + name));
        Doubt.HIDDEN.warnIf(hides);
        return hides;
    }

    boolean verifiedAndHidden(Token token) {
        return named.contains(token) && !hidden.shows(token.value());
    }

    /** Reports whether the request has no login because that is revoked. */
    boolean hidesLogin() {
        return revoked != null && login == null && !ownLogin;
    }

    boolean isLogout() {
        return routes.isLogout(method, paths);
    }

    /** Returns a request that has only the query and these headers. */
    Request withHeaders(Set<String> names) {
        return new Request(method, paths, routes, List.of(),
                () -> sent().filter(part -> part.getKey().equals(QUERY) || names.contains(part.getKey())));
    }

    /** Keeps the managers of the filter chain for a logout handler, unless there is a login already. */
    void offer(Supplier<Stream<?>> ofChain) {
        handlerManagers = login == null ? () -> ofChain.get().toList() : handlerManagers;
    }

    void authenticated(Token token) {
        login = login == null ? token : login;
    }

    void authenticated(Token token, Object manager) {
        if (login == null) {
            managers = () -> List.of(manager);
            handlerManagers = managers;
        }
        authenticated(token);
    }

    /** Is accepts for a token that has this verdict. Outside the library's filters, nothing would answer 503. */
    boolean accepts(Token token, Verdict verdict, boolean inFilter) {
        try {
            token.judge(verdict, this, denied -> denied);
        } catch (RevokdException why) {
            if (why instanceof RevokdException.Unknown && !inFilter) {
                throw why;
            }
            return false;
        }
        accepted = token;
        authenticated(token);
        return true;
    }

    /** After accepts, public routes go on in an outage. A logout would find no user there, and report success. */
    void refuseLogoutInOutage() {
        boolean outage = rejected instanceof RevokdException.Unknown unknown
                && (unknown.temporary() || unknown.kind().equals("unanswered"));
        if (outage && (method.equals("DELETE") || isLogout())) {
            refuseIfUnchecked();
        }
    }

    /** Throws if the request has no login only because its token could not be checked. */
    void refuseIfUnchecked() {
        if (rejected instanceof RevokdException.Unknown && login == null && !ownLogin) {
            throw rejected;
        }
    }

    /** Reports whether a filter of the application's own has set the user after accepts. */
    boolean acceptedLogin() {
        return ownLogin && accepted != null;
    }

    /** Reports whether this status would tell a user whose token is unknown that the login has ended. */
    boolean wronglyDenied(int status) {
        return (status == 401 || status == 403) && rejected instanceof RevokdException.Unknown;
    }
}
