package io.github.revokd.spring;

import io.github.revokd.Revokd;
import java.util.List;
import java.util.function.Supplier;
import org.springframework.beans.factory.config.BeanPostProcessor;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.security.authentication.AuthenticationManager;
import org.springframework.security.authentication.AuthenticationManagerResolver;
import org.springframework.security.authentication.ReactiveAuthenticationManager;
import org.springframework.security.authentication.ReactiveAuthenticationManagerResolver;
import org.springframework.security.oauth2.jwt.JwtDecoder;
import org.springframework.security.oauth2.jwt.ReactiveJwtDecoder;
import org.springframework.security.web.server.authentication.logout.ServerLogoutHandler;
import org.springframework.util.function.SingletonSupplier;

/** Puts the check into each verifier of Spring Security that a bean leads to, and the revocation into its logouts. */
final class Hooks implements BeanPostProcessor {
    private final ConfigurableListableBeanFactory beans;
    private final Supplier<Revokd> revokd; // looked up late, so that it is not made before the other post-processors

    Hooks(ConfigurableListableBeanFactory beans) {
        this.beans = beans;
        revokd = SingletonSupplier.of(() -> beans.getBean(Revokd.class));
    }

    Revokd revokd() {
        return revokd.get();
    }

    @Override
    public Object postProcessAfterInitialization(Object bean, String name) {
        install(bean);
        for (String kind : Internals.kinds(bean)) {
            if (kind.equals("OpaqueTokenIntrospector") || kind.equals("ReactiveOpaqueTokenIntrospector")) {
                return Introspection.ofBean(this, bean, name, declaredType(name));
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
            case "ServerLogoutHandler" -> new WebLogout(this, (ServerLogoutHandler) verifier);
            default -> verifier;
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
                case "BearerTokenAuthenticationFilter", "AuthenticationFilter", "AuthenticationWebFilter" ->
                    wrap(part, "authenticationManagerResolver");
                case "LogoutWebFilter" -> wrap(part, "logoutHandler");
                case "ProviderManager" -> {
                    list(part, "providers").forEach(this::install);
                    install(Internals.get(part, "parent"));
                }
                case "DelegatingReactiveAuthenticationManager" -> list(part, "delegates").forEach(this::install);
                case "MatcherSecurityWebFilterChain" -> list(part, "filters").forEach(this::install);
                case "DefaultSecurityFilterChain" -> {
                    list(part, "filters").forEach(this::install);
                    Logout.install(this, list(part, "filters"));
                }
                default -> { }
            }
        }
    }

    private void wrap(Object part, String field) {
        Internals.replace(part, field, this::checked);
    }

    private static List<?> list(Object part, String field) {
        return Internals.get(part, field) instanceof List<?> list ? list : List.of(); // A mock has null.
    }

    private Class<?> declaredType(String name) {
        return beans.containsBeanDefinition(name) ? beans.getMergedBeanDefinition(name).getResolvableType().toClass()
                : Object.class;
    }
}
