package io.github.revokd.spring;

import java.util.List;
import java.util.Set;
import org.springframework.boot.context.properties.bind.Bindable;
import org.springframework.boot.context.properties.bind.Binder;
import org.springframework.core.env.Environment;
import org.springframework.util.AntPathMatcher;
import org.springframework.util.Assert;
import org.springframework.util.StringUtils;

/**
 * What the application has stated about its public routes. Nothing in a request tells a logout that finds no user from
 * a sign-in page, or a renewal that relies on the refresh token alone from one that trusts the old access token.
 *
 * @param bothTokens the paths of the routes that see a revoked token
 * @param logouts the methods and patterns of the routes that end their caller's login
 */
record Routes(Set<String> bothTokens, Set<String> logouts) {
    static final String BOTH_TOKENS = "revokd.both-tokens";
    static final String LOGOUTS = "revokd.public-logouts";
    static final Routes NONE = new Routes(Set.of(), Set.of());

    private static final AntPathMatcher MATCHER = new AntPathMatcher();

    static Routes of(Environment environment) {
        Routes routes = new Routes(list(environment, BOTH_TOKENS), list(environment, LOGOUTS));
        Assert.isTrue(routes.bothTokens.stream().allMatch(path -> path.matches("/[^*{]*")),
                BOTH_TOKENS + ": malformed: want whole paths without patterns, as in /auth/refresh");
        Assert.isTrue(routes.logouts.stream().allMatch(route -> route.matches("none|[A-Z]+ (?!.*\\{\\*)/\\S*")),
                LOGOUTS + ": malformed: want methods and paths, as in POST /auth/logout, or none");
        return routes;
    }

    /** No other prefix may be left out: /admin/users/7/logout does not end its caller's login. */
    boolean isLogout(String method, List<String> paths) {
        return logouts.stream().anyMatch(logout -> paths.stream()
                .anyMatch(path -> MATCHER.match(withoutSlash(logout), withoutSlash(method + " " + path))));
    }

    private static String withoutSlash(String route) {
        return StringUtils.trimTrailingCharacter(route, '/');
    }

    private static Set<String> list(Environment environment, String property) {
        return Binder.get(environment).bind(property, Bindable.setOf(String.class)).orElse(Set.of());
    }
}
