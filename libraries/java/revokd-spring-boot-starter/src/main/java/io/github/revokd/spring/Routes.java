package io.github.revokd.spring;

import java.lang.reflect.Method;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.regex.Pattern;
import java.util.stream.Stream;
import org.springframework.beans.factory.ListableBeanFactory;
import org.springframework.boot.context.properties.bind.Bindable;
import org.springframework.boot.context.properties.bind.Binder;
import org.springframework.core.env.Environment;
import org.springframework.util.AntPathMatcher;
import org.springframework.util.Assert;
import org.springframework.util.ClassUtils;
import org.springframework.util.ReflectionUtils;
import org.springframework.web.method.HandlerMethod;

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
    private static final List<String> SOURCES = List.of("org.springframework.web.servlet.HandlerMapping",
            "org.springframework.web.reactive.HandlerMapping", "jakarta.servlet.Servlet",
            "org.springframework.boot.web.servlet.ServletRegistrationBean");
    /** Finds the name of a logout, or a path whose end is open. It only decides whether the start needs the list. */
    private static final Pattern MAY_LOG_OUT = Pattern.compile("(?i)(log|sign)[-_]?(out|off)|revoke"
            + "|^(?!GET |POST ).*/(session|login)\\b|^(?!GET ).*[*}]/?([], ]|$)");

    static Routes of(Environment environment) {
        Routes routes = new Routes(list(environment, BOTH_TOKENS), list(environment, LOGOUTS));
        Assert.isTrue(routes.bothTokens.stream().allMatch(path -> path.matches("/[^*{]*")),
                BOTH_TOKENS + ": malformed: want whole paths without patterns, as in /auth/refresh");
        Assert.isTrue(routes.logouts.stream().allMatch(route -> route.matches("none|[A-Z]+ (?!.*\\{\\*)/\\S*")),
                LOGOUTS + ": malformed: want methods and paths, as in POST /auth/logout, or none");
        return routes;
    }

    /** Any prefix matches, so that an entry which lacks the context path or the servlet's path is not lost. */
    boolean isLogout(String route) {
        return logouts.stream().anyMatch(logout -> MATCHER.match(logout.replace(" ", " /**"), route));
    }

    /** Returns the routes that may be public logouts, unless the application has listed those. */
    static List<String> unstated(ListableBeanFactory beans) {
        ClassLoader loader = Routes.class.getClassLoader();
        return !of(beans.getBean(Environment.class)).logouts.isEmpty() ? List.of()
                : SOURCES.stream().filter(type -> ClassUtils.isPresent(type, loader))
                        .flatMap(type -> beans.getBeansOfType(ClassUtils.resolveClassName(type, loader)).values()
                                .stream())
                        .flatMap(Routes::describe).filter(MAY_LOG_OUT.asPredicate()).distinct().sorted().toList();
    }

    /** Uses reflection, because an application has only one web stack. What has no list may answer any path. */
    private static Stream<String> describe(Object source) {
        Method getter = Stream.of("getHandlerMethods", "getHandlerMap", "getRouterFunction", "getServlet")
                .flatMap(name -> Stream.ofNullable(ReflectionUtils.findMethod(source.getClass(), name)))
                .findFirst().orElse(null);
        Object routes = getter == null ? source : ReflectionUtils.invokeMethod(getter, source);
        if (routes instanceof Map<?, ?> handlers) {
            return handlers.entrySet().stream().filter(route -> !Hooks.ofSpring(
                            route.getValue() instanceof HandlerMethod method ? method.getBeanType() : route.getValue()))
                    .map(route -> route.getKey().toString().replaceFirst("^\\{(.*)}$", "$1").strip());
        }
        return Stream.ofNullable(routes).map(any -> any.getClass().getSimpleName() + " /**")
                .filter(route -> !route.startsWith("DispatcherServlet "));
    }

    private static Set<String> list(Environment environment, String property) {
        return Binder.get(environment).bind(property, Bindable.setOf(String.class)).orElse(Set.of());
    }
}
