package io.github.revokd.spring;

import io.github.revokd.Revokd;
import jakarta.servlet.Filter;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Objects;
import java.util.Set;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.Supplier;
import org.springframework.beans.factory.SmartInitializingSingleton;
import org.springframework.beans.factory.config.BeanPostProcessor;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.core.env.Environment;
import org.springframework.security.authentication.AuthenticationManager;
import org.springframework.security.authentication.AuthenticationManagerResolver;
import org.springframework.security.authentication.ReactiveAuthenticationManager;
import org.springframework.security.authentication.ReactiveAuthenticationManagerResolver;
import org.springframework.security.oauth2.jwt.JwtDecoder;
import org.springframework.security.oauth2.jwt.ReactiveJwtDecoder;
import org.springframework.security.web.server.authentication.ServerAuthenticationFailureHandler;
import org.springframework.security.web.server.authentication.logout.ServerLogoutHandler;
import org.springframework.util.function.SingletonSupplier;
import org.springframework.web.server.WebFilter;

/** Puts the check into each verifier of Spring Security that a bean leads to, and the revocation into its logouts. */
final class Hooks implements BeanPostProcessor, SmartInitializingSingleton {
    private static final Set<String> EXTENDED = Set.of("BasicAuthenticationFilter", "AuthenticationFilter",
            "AbstractAuthenticationProcessingFilter", "AbstractPreAuthenticatedProcessingFilter");
    private static final Set<String> WITH_MANAGER =
            Set.of("BearerTokenAuthenticationFilter", "AuthenticationFilter", "AuthenticationWebFilter");

    final Places places = new Places();

    private final ConfigurableListableBeanFactory beans;
    private final Supplier<Revokd> revokd; // looked up late, so that it is not made before the other post-processors
    private final Supplier<Boolean> unstated;
    private volatile boolean ownFilter;

    Hooks(ConfigurableListableBeanFactory beans) {
        this.beans = beans;
        revokd = SingletonSupplier.of(() -> beans.getBean(Revokd.class));
        unstated = SingletonSupplier.of(() -> Routes.of(beans.getBean(Environment.class)).logouts().isEmpty());
    }

    Revokd revokd() {
        return revokd.get();
    }

    @Override
    public void afterSingletonsInstantiated() {
        requireLogouts(Request.none(), false);
    }

    /**
     * Only behind an own filter does a rejected token reach a route. One outside the chains shows when it calls accepts
     * or sets a user. A revoked token proves nothing, because a filter may verify tokens only for a log.
     */
    void requireLogouts(Request request, boolean userSet) {
        boolean outside = request.accepted != null || userSet && !request.chainLogin && request.allowed != null;
        if ((ownFilter || outside && !request.needsLogin) && unstated.get()) {
            throw new Bypassed(Routes.LOGOUTS + ": missing: with a filter of your own, list the logout routes that need"
                    + " no login and call no handler of revokd, as in " + Routes.LOGOUTS + "=POST /auth/logout, or add "
                    + Routes.LOGOUTS + "=none");
        }
        Doubt.UNLISTED.warnIf(request.hidesLogin() && unstated.get());
    }

    @Override
    public Object postProcessAfterInitialization(Object bean, String name) {
        install(bean);
        if (Logins.JOSE && bean instanceof JwtDecoder decoder && !(bean instanceof Checked)) {
            return new RevokdJwtDecoder(revokd(), decoder, remember());
        }
        if (Logins.JOSE && bean instanceof ReactiveJwtDecoder decoder && !(bean instanceof Checked)) {
            return new RevokdReactiveJwtDecoder(revokd(), decoder, remember());
        }
        for (String kind : Internals.kinds(bean)) {
            if (kind.equals("OpaqueTokenIntrospector") || kind.equals("ReactiveOpaqueTokenIntrospector")) {
                return Introspection.ofBean(this, bean);
            }
            // A lambda hides its verifier. It can be replaced, because nobody injects it by its class.
            if (kind.contains("AuthenticationManager") && bean.getClass().isSynthetic()) {
                return checked(kind, bean);
            }
        }
        return bean;
    }

    /** Returns a verifier of the interface with this name that checks its tokens. */
    Object checked(String kind, Object verifier) {
        if (verifier == null || verifier instanceof Checked) {
            return verifier;
        }
        install(verifier);
        return switch (kind) {
            case "JwtDecoder" -> new Checked.Decoder(this, (JwtDecoder) verifier);
            case "AuthenticationManager" -> new Checked.Manager(this, (AuthenticationManager) verifier);
            case "AuthenticationManagerResolver" ->
                new Checked.Resolver<>(this, (AuthenticationManagerResolver<?>) verifier);
            case "ReactiveJwtDecoder" -> new Monos.Decoder(this, (ReactiveJwtDecoder) verifier);
            case "ReactiveAuthenticationManager" -> new Monos.Manager(this, (ReactiveAuthenticationManager) verifier);
            case "ReactiveAuthenticationManagerResolver" ->
                new Monos.Resolver<>(this, (ReactiveAuthenticationManagerResolver<?>) verifier);
            case "OpaqueTokenIntrospector", "ReactiveOpaqueTokenIntrospector" ->
                Introspection.proxy(this, verifier, false);
            case "ServerLogoutHandler" -> new InferredWebLogout(this, (ServerLogoutHandler) verifier);
            case "Filter" -> new OwnFilter(this, (Filter) verifier);
            case "WebFilter" -> new OwnWebFilter(this, (WebFilter) verifier, new AtomicBoolean());
            case "ServerAuthenticationFailureHandler" ->
                new OwnWebFilter.Failure((ServerAuthenticationFailureHandler) verifier);
            default -> throw Internals.unsupported("a verifier has the type " + kind);
        };
    }

    /** Changes a part in place, so that it keeps its class. A second call changes nothing. */
    private void install(Object part) {
        for (String kind : Internals.kinds(part)) {
            switch (kind) {
                case "JwtAuthenticationProvider", "JwtReactiveAuthenticationManager" -> wrap(part, "jwtDecoder");
                case "OpaqueTokenAuthenticationProvider", "OpaqueTokenReactiveAuthenticationManager" ->
                    wrap(part, "introspector");
                case "JwtIssuerAuthenticationManagerResolver", "JwtIssuerReactiveAuthenticationManagerResolver",
                        "ReactiveAuthenticationManagerAdapter" -> wrap(part, "authenticationManager");
                case "BearerTokenAuthenticationFilter", "AuthenticationFilter" -> {
                    wrap(part, "authenticationManagerResolver");
                    Internals.get(part, "authenticationConverter", "bearerTokenResolver"); // or a logout would fail
                }
                case "AuthenticationWebFilter" -> {
                    wrap(part, "authenticationManagerResolver");
                    wrap(part, "authenticationFailureHandler");
                }
                case "LogoutWebFilter" -> wrap(part, "logoutHandler");
                case "ProviderManager" -> {
                    list(part, "providers").forEach(this::install);
                    install(Internals.get(part, "parent"));
                }
                case "DelegatingReactiveAuthenticationManager" -> list(part, "delegates").forEach(this::install);
                case "MatcherSecurityWebFilterChain" -> wrapFilters(part, "WebFilter");
                case "DefaultSecurityFilterChain" -> {
                    wrapFilters(part, "Filter");
                    InferredLogout.install(this, list(part, "filters"));
                }
                default -> { }
            }
        }
    }

    private void wrapFilters(Object chain, String kind) {
        List<Object> filters = new ArrayList<>(list(chain, "filters"));
        boolean first = filters.stream().noneMatch(Checked.class::isInstance);
        boolean needsLogin = filters.stream().anyMatch(Hooks::needsLogin);
        filters.forEach(this::install);
        if (first) {
            addManagersFilter(filters, kind);
            if (kind.equals("Filter")) {
                filters.add(new LastFilter.ChainEnd(needsLogin));
            } else {
                filters.add(0, new LastWebFilter.ChainEdge(false));
                filters.add(new LastWebFilter.ChainEdge(true));
            }
        }
        ownFilter |= !needsLogin && filters.stream().anyMatch(filter -> isOwn(filter) && !(filter instanceof Checked));
        filters.replaceAll(filter -> isOwn(filter) ? checked(kind, filter) : filter);
        Internals.replace(chain, "filters", (type, old) -> filters);
    }

    /** Reports whether a part of a servlet chain authenticates all routes, so that none can be a public logout. */
    private static boolean needsLogin(Object part) {
        return switch (Internals.kinds(part).stream().findFirst().orElse("")) {
            case "AuthorizationFilter" -> needsLogin(Internals.get(part, "authorizationManager"));
            case "ObservationAuthorizationManager" -> needsLogin(Internals.get(part, "delegate"));
            case "RequestMatcherDelegatingAuthorizationManager" ->
                list(part, "mappings").stream().allMatch(entry -> needsLogin(Internals.get(entry, "entry")));
            case "AuthenticatedAuthorizationManager" -> needsLogin(Internals.get(part, "authorizationStrategy"));
            case "AuthenticatedAuthorizationStrategy" -> true;
            default -> false;
        };
    }

    /** Puts it before the first filter that logs in or out, so that it sees the request as that filter does. */
    private static void addManagersFilter(List<Object> filters, String kind) {
        List<Object> logins = filters.stream()
                .filter(filter -> Internals.kinds(filter).stream().anyMatch(WITH_MANAGER::contains)).toList();
        if (logins.isEmpty()) {
            return;
        }

        Object first = filters.stream().filter(one -> logins.contains(one)
                || Internals.kinds(one).contains("LogoutFilter")).findFirst().orElseThrow();
        filters.add(filters.indexOf(first),
                kind.equals("Filter") ? new ManagersFilter(logins) : new ManagersWebFilter(logins));
    }

    /** Reports whether code of the application may read a token in this filter. Spring finds others by their class. */
    private static boolean isOwn(Object filter) {
        List<String> kinds = Internals.kinds(filter);
        if (kinds.contains("AuthenticationWebFilter") || kinds.contains("ReactorContextWebFilter")) {
            return !ofSpring(filter) || !ofSpring(Internals.get(filter, "authenticationConverter", "repository"));
        }
        return !ofSpring(filter) && (kinds.isEmpty() || kinds.stream().anyMatch(EXTENDED::contains));
    }

    static boolean ofSpring(Object part) {
        return part.getClass().getName().startsWith("org.springframework.");
    }

    private void wrap(Object part, String field) {
        Internals.replace(part, field, this::checked);
    }

    private static List<?> list(Object part, String field) {
        return Objects.requireNonNullElse((List<?>) Internals.get(part, field), List.of()); // A mock has null.
    }

    private Duration remember() {
        return beans.getBean(RevokdProperties.class).remember();
    }
}
