package io.github.revokd;

import static org.junit.jupiter.api.Assertions.assertDoesNotThrow;

import io.github.revokd.spring.RevokdFilter;
import io.github.revokd.spring.RevokdLogoutHandler;
import jakarta.servlet.Filter;
import jakarta.servlet.ServletException;
import jakarta.servlet.http.HttpServletRequest;
import java.util.List;
import java.util.Optional;
import java.util.stream.Stream;
import org.springframework.beans.factory.ObjectProvider;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.context.support.GenericApplicationContext;
import org.springframework.http.HttpStatus;
import org.springframework.http.ResponseEntity;
import org.springframework.security.authentication.AuthenticationManager;
import org.springframework.security.authentication.AuthenticationManagerResolver;
import org.springframework.security.authentication.AuthenticationProvider;
import org.springframework.security.authentication.ProviderManager;
import org.springframework.security.config.annotation.web.builders.HttpSecurity;
import org.springframework.security.core.Authentication;
import org.springframework.security.core.context.SecurityContextHolder;
import org.springframework.security.oauth2.core.OAuth2AuthenticatedPrincipal;
import org.springframework.security.oauth2.jwt.JwtDecoder;
import org.springframework.security.oauth2.server.resource.authentication.BearerTokenAuthenticationToken;
import org.springframework.security.oauth2.server.resource.authentication.JwtAuthenticationProvider;
import org.springframework.security.oauth2.server.resource.authentication.JwtIssuerAuthenticationManagerResolver;
import org.springframework.security.oauth2.server.resource.authentication.OpaqueTokenAuthenticationProvider;
import org.springframework.security.oauth2.server.resource.introspection.OpaqueTokenIntrospector;
import org.springframework.security.web.SecurityFilterChain;
import org.springframework.security.web.authentication.AuthenticationFilter;
import org.springframework.security.web.authentication.HttpStatusEntryPoint;
import org.springframework.security.web.authentication.UsernamePasswordAuthenticationFilter;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RequestBody;
import org.springframework.web.bind.annotation.RequestHeader;
import org.springframework.web.bind.annotation.RequestMapping;
import org.springframework.web.bind.annotation.RestController;

/** An application with each way in which Spring Security verifies a token on servlets. */
@EnableAutoConfiguration
@RestController
class ServletWays {
    /** A bean that the application injects by its class. */
    static class Introspector implements OpaqueTokenIntrospector {
        @Override
        public OAuth2AuthenticatedPrincipal introspect(String token) {
            return Ways.introspect(token);
        }
    }

    record Final() implements OpaqueTokenIntrospector {
        @Override
        public OAuth2AuthenticatedPrincipal introspect(String token) {
            return Ways.introspect(token);
        }
    }

    @GetMapping("/*/me")
    void me() { }

    @RequestMapping("/*/open")
    ResponseEntity<String> open(@RequestHeader(Ways.HEADER) Optional<String> token, @RequestBody String body) {
        return Ways.open(token.orElse("no token"), body);
    }

    @PostMapping({"/*/leave", "/*/leave/open"})
    void leave(HttpServletRequest request) throws ServletException {
        request.logout();
    }

    static void register(GenericApplicationContext app) {
        app.registerBean("decoder", JwtDecoder.class, () -> Ways::decode);
        app.registerBean("introspector", OpaqueTokenIntrospector.class, () -> Ways::introspect);
        app.registerBean("introspector class", Introspector.class, Introspector::new);
        app.registerBean("introspector record", Final.class, Final::new);
        app.registerBean("provider", AuthenticationProvider.class, ServletWays::provider);
        app.registerBean("opaque provider", AuthenticationProvider.class,
                () -> new OpaqueTokenAuthenticationProvider(Ways::introspect));
        app.registerBean("manager", AuthenticationManager.class, () -> new ProviderManager(provider()),
                bean -> bean.setPrimary(true));
        app.registerBean("lambda", AuthenticationManager.class, ServletWays::lambda);
        app.registerBean("resolver", AuthenticationManagerResolver.class, () -> request -> lambda());
        app.registerBean("issuers", JwtIssuerAuthenticationManagerResolver.class, ServletWays::issuers);
        ObjectProvider<Revokd> revokd = app.getDefaultListableBeanFactory().getBeanProvider(Revokd.class);
        for (String way : Stream.of(WaysTest.ROUTES, Ways.FILTERS).flatMap(List::stream).toList()) {
            app.registerBean("/" + way, SecurityFilterChain.class, () -> assertDoesNotThrow(
                    () -> chain(way, app.getBean(HttpSecurity.class), revokd.getIfUnique())));
        }
    }

    static Object call(Object bean, String name, String token) {
        Authentication bearer = new BearerTokenAuthenticationToken(token);
        return switch (name) {
            case "decoder" -> ((JwtDecoder) bean).decode(token);
            case "introspector", "introspector record" -> ((OpaqueTokenIntrospector) bean).introspect(token);
            case "introspector class" -> ((Introspector) bean).introspect(token);
            case "provider", "opaque provider" -> ((AuthenticationProvider) bean).authenticate(bearer);
            case "manager", "lambda" -> ((AuthenticationManager) bean).authenticate(bearer);
            default -> ((AuthenticationManagerResolver<?>) bean).resolve(null).authenticate(bearer);
        };
    }

    /** Without the starter, revokd is null. */
    private static SecurityFilterChain chain(String way, HttpSecurity http, Revokd revokd) throws Exception {
        http.securityMatcher(request -> request.getRequestURI().startsWith("/" + way + "/"))
                .csrf(csrf -> csrf.disable()).authorizeHttpRequests(all -> all
                        .requestMatchers(request -> request.getRequestURI().matches(".*/open(/.*)?|/stated/leave"))
                        .permitAll()
                        .anyRequest().authenticated())
                .logout(logout -> logout.logoutUrl("/" + way + "/logout"));
        if (way.equals("stated")) {
            http.logout(logout -> logout.addLogoutHandler(new RevokdLogoutHandler(revokd).refreshCookie("refresh")));
        }
        http.logout(logout -> logout.deleteCookies("refresh"));
        if (Ways.FILTERS.contains(way) || way.endsWith("filter")) {
            HttpStatusEntryPoint unauthorized = new HttpStatusEntryPoint(HttpStatus.UNAUTHORIZED);
            Filter filter = way.endsWith("filter") ? filter(way) : verifying(way, revokd);
            return http.exceptionHandling(errors -> errors.authenticationEntryPoint(unauthorized))
                    .addFilterBefore(filter, UsernamePasswordAuthenticationFilter.class).build();
        }
        return http.oauth2ResourceServer(server -> {
            server.bearerTokenResolver(request -> request.getHeader(Ways.HEADER));
            switch (way) {
                case "bean" -> server.jwt(jwt -> jwt.jwtAuthenticationConverter(Ways::drop));
                case "decoder" -> server.jwt(jwt -> jwt.decoder(Ways::decode).jwtAuthenticationConverter(Ways::drop));
                case "manager" -> server.jwt(jwt -> jwt.authenticationManager(new ProviderManager(provider())));
                case "resolver" -> server.authenticationManagerResolver(request -> lambda());
                case "issuers" -> server.authenticationManagerResolver(issuers());
                default -> server.opaqueToken(opaque -> opaque.introspector(Ways::introspect));
            }
        }).build();
    }

    private static Filter verifying(String way, Revokd revokd) {
        return (request, response, chain) -> {
            String token = ((HttpServletRequest) request).getHeader(Ways.HEADER);
            boolean asks = way.equals("accepts") && revokd != null;
            if (Ways.verifies(token) && (!asks || RevokdFilter.accepts(revokd, token))) {
                Authentication user = Ways.user(way.equals("credentials") ? token : null);
                SecurityContextHolder.getContext().setAuthentication(user);
            }
            chain.doFilter(request, response);
        };
    }

    private static Filter filter(String way) {
        if (way.equals("generic-filter")) {
            AuthenticationFilter filter = new AuthenticationFilter(lambda(),
                    request -> new BearerTokenAuthenticationToken(request.getHeader(Ways.HEADER)));
            filter.setSuccessHandler((request, response, user) -> { });
            return filter;
        }
        return (request, response, chain) -> {
            String token = ((HttpServletRequest) request).getHeader(Ways.HEADER);
            SecurityContextHolder.getContext().setAuthentication(Ways.user(token));
            chain.doFilter(request, response);
        };
    }

    private static JwtIssuerAuthenticationManagerResolver issuers() {
        return new JwtIssuerAuthenticationManagerResolver(issuer -> lambda());
    }

    private static AuthenticationManager lambda() {
        return provider()::authenticate;
    }

    private static AuthenticationProvider provider() {
        JwtAuthenticationProvider provider = new JwtAuthenticationProvider(Ways::decode);
        provider.setJwtAuthenticationConverter(Ways::drop);
        return provider;
    }
}
