package io.github.revokd.spring;

import java.util.Set;
import org.springframework.boot.context.properties.bind.Bindable;
import org.springframework.boot.context.properties.bind.Binder;
import org.springframework.core.env.Environment;
import org.springframework.util.Assert;

/**
 * The property revokd.both-tokens: the paths of the routes that see a revoked token. Only the application knows whether
 * a route relies on the refresh token alone, or also trusts the claims of the old access token.
 */
final class BothTokens {
    static final String PROPERTY = "revokd.both-tokens";

    private BothTokens() { }

    static Set<String> paths(Environment environment) {
        Set<String> paths = Binder.get(environment).bind(PROPERTY, Bindable.setOf(String.class)).orElse(Set.of());
        paths.forEach(path -> Assert.isTrue(path.matches("/[^*{]*"),
                "revokd.both-tokens: malformed: want whole paths without patterns, as in /auth/refresh"));
        return paths;
    }
}
