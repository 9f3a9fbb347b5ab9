package io.github.revokd;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.revokd.spring.RevokdFilter;
import io.github.revokd.spring.RevokdWebFilter;
import jakarta.servlet.Filter;
import java.util.List;
import java.util.Map;
import java.util.UUID;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.boot.WebApplicationType;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.core.annotation.Order;
import org.springframework.core.env.Environment;
import org.springframework.mock.env.MockEnvironment;
import org.springframework.security.config.Customizer;
import org.springframework.security.config.annotation.web.builders.HttpSecurity;
import org.springframework.security.config.http.SessionCreationPolicy;
import org.springframework.security.config.web.server.SecurityWebFiltersOrder;
import org.springframework.security.config.web.server.ServerHttpSecurity;
import org.springframework.security.core.context.ReactiveSecurityContextHolder;
import org.springframework.security.core.context.SecurityContextHolder;
import org.springframework.security.oauth2.jwt.JwtDecoder;
import org.springframework.security.oauth2.jwt.JwtException;
import org.springframework.security.oauth2.jwt.ReactiveJwtDecoder;
import org.springframework.security.web.SecurityFilterChain;
import org.springframework.security.web.authentication.UsernamePasswordAuthenticationFilter;
import org.springframework.security.web.server.SecurityWebFilterChain;
import org.springframework.web.bind.annotation.RequestMapping;
import org.springframework.web.bind.annotation.RestController;
import org.springframework.web.server.WebFilter;
import reactor.core.publisher.Mono;

/** Which applications must set revokd.public-logouts, and which paths an entry means. */
@WithFakeRevokd
class UnstatedLogoutTest {
    @EnableAutoConfiguration
    static class OnServlets {
        @Bean
        SecurityFilterChain security(HttpSecurity http) throws Exception {
            Filter own = (request, response, chain) -> chain.doFilter(request, response);
            return http.addFilterBefore(own, UsernamePasswordAuthenticationFilter.class).build();
        }
    }

    /** The property open says who may call one route. All others need a login. */
    @EnableAutoConfiguration
    static class WithRules extends Anything {
        @Bean
        SecurityFilterChain security(HttpSecurity http, Revokd revokd, Environment environment) throws Exception {
            Filter own = (request, response, chain) -> {
                if (RevokdFilter.accepts(revokd, request.getParameter("token"))) {
                    SecurityContextHolder.getContext().setAuthentication(Ways.user(null));
                }
                chain.doFilter(request, response);
            };
            return http.authorizeHttpRequests(all -> {
                switch (environment.getProperty("open", "users")) {
                    case "all" -> all.requestMatchers("/open").permitAll();
                    case "guests" -> all.requestMatchers("/open").anonymous();
                    default -> all.requestMatchers("/open").authenticated();
                }
                all.anyRequest().authenticated();
            }).sessionManagement(sessions -> sessions.sessionCreationPolicy(SessionCreationPolicy.STATELESS))
                    .addFilterBefore(own, UsernamePasswordAuthenticationFilter.class).build();
        }
    }

    @EnableAutoConfiguration
    static class OnWebFlux {
        @Bean
        SecurityWebFilterChain security(ServerHttpSecurity http) {
            return http.addFilterAt((any, chain) -> chain.filter(any), SecurityWebFiltersOrder.AUTHENTICATION).build();
        }
    }

    @RestController
    static class Anything {
        @RequestMapping("/**")
        void any() { }
    }

    /** A resource server, and filters outside its chain. The name of a parameter says what they do with its token. */
    @EnableAutoConfiguration
    static class OutsideOnServlets extends Anything {
        @Bean
        SecurityFilterChain security(HttpSecurity http) throws Exception {
            return http.csrf(csrf -> csrf.disable())
                    .oauth2ResourceServer(server -> server.jwt(Customizer.withDefaults())).build();
        }

        @Bean
        JwtDecoder decoder() {
            return Ways::decode;
        }

        @Bean
        Filter own(Revokd revokd, JwtDecoder decoder) {
            return (request, response, chain) -> {
                request.getParameterMap().forEach((use, tokens) -> {
                    try {
                        if (use.equals("accepts")) {
                            RevokdFilter.accepts(revokd, tokens[0]);
                        } else if (decoder.decode(tokens[0]) != null && !use.equals("read")) {
                            SecurityContextHolder.getContext().setAuthentication(Ways.user(null));
                        }
                    } catch (JwtException rejected) {
                        SecurityContextHolder.clearContext();
                    }
                });
                chain.doFilter(request, response);
            };
        }
    }

    @EnableAutoConfiguration
    static class OutsideOnWebFlux extends Anything {
        @Bean
        SecurityWebFilterChain security(ServerHttpSecurity http) {
            return http.csrf(csrf -> csrf.disable())
                    .oauth2ResourceServer(server -> server.jwt(Customizer.withDefaults())).build();
        }

        @Bean
        ReactiveJwtDecoder decoder() {
            return token -> Mono.fromSupplier(() -> Ways.decode(token));
        }

        @Bean
        @Order(-200)
        WebFilter beforeTheChain(ReactiveJwtDecoder decoder) {
            return own(decoder, "early");
        }

        @Bean
        @Order(0)
        WebFilter afterTheChain(ReactiveJwtDecoder decoder) {
            return own(decoder, "login");
        }

        @Bean
        @Order(1)
        WebFilter reading(ReactiveJwtDecoder decoder) {
            return own(decoder, "read");
        }

        private static WebFilter own(ReactiveJwtDecoder decoder, String use) {
            return (exchange, chain) -> Mono.justOrEmpty(exchange.getRequest().getQueryParams().getFirst(use))
                    .flatMap(decoder::decode).onErrorComplete(JwtException.class).hasElement()
                    .flatMap(valid -> !valid || use.equals("read") ? chain.filter(exchange) : chain.filter(exchange)
                            .contextWrite(ReactiveSecurityContextHolder.withAuthentication(Ways.user(null))));
        }
    }

    @ParameterizedTest
    @ValueSource(classes = {OnServlets.class, OnWebFlux.class})
    void theStartFailsWithAnOwnFilter(Class<?> app) {
        String message = assertThrows(IllegalStateException.class, () -> start(app).close()).getMessage();
        for (String part : List.of("revokd.public-logouts=POST /auth/logout", "revokd.public-logouts=none")) {
            assertTrue(message.contains(part), part + " in " + message);
        }
    }

    @Test
    void aChainWithoutAPublicRouteNeedsNoList() {
        try (var app = start(WithRules.class)) {
            assertEquals(200, browser(app).call("GET /me?token=" + Node.sign(), null).statusCode());
        }
        for (String open : List.of("open=all", "open=guests")) {
            assertThrows(IllegalStateException.class, () -> start(WithRules.class, open).close(), open);
        }
    }

    @ParameterizedTest
    @CsvSource({"false, accepts", "true, early"})
    void aFilterOutsideTheChainsFailsWhenItAuthenticates(boolean reactive, String other, FakeRevokd fake) {
        try (var app = start(reactive ? OutsideOnWebFlux.class : OutsideOnServlets.class)) {
            Browser browser = browser(app);
            String revoked = revoked(fake, Map.of());
            for (String use : List.of("login", other)) {
                assertEquals(500, browser.call("GET /me?" + use + "=" + Node.sign(), null).statusCode(), use);
                assertEquals(200, browser.call("GET /me?" + use + "=" + revoked, null).statusCode(), use);
            }
            for (String query : List.of("", "?read=" + Node.sign(), "?read=" + revoked)) {
                assertEquals(200, browser.call("GET /me" + query, null).statusCode());
                assertEquals(200, browser.call("GET /me" + query, Node.sign()).statusCode());
            }
        }
    }

    @ParameterizedTest
    @ValueSource(classes = {OutsideOnServlets.class, OutsideOnWebFlux.class})
    void anEntryIsTheWholePathWithOrWithoutItsPrefixes(Class<?> source, FakeRevokd fake) {
        try (var app = start(source, "server.servlet.context-path=/shop", "spring.mvc.servlet.path=/api",
                "spring.webflux.base-path=/shop/api", "revokd.public-logouts=POST /a,POST /api/b,POST /shop/api/c")) {
            Map.of("a", true, "a/", true, "b", source == OutsideOnServlets.class, "c", true, "users/7/a", false)
                    .forEach((path, ends) -> {
                        Map<String, UUID> session = Map.of("sub", UUID.randomUUID(), "sid", UUID.randomUUID());
                        String route = "POST /shop/api/" + path + "?login=" + revoked(fake, session);
                        assertEquals(200, browser(app).call(route, null).statusCode(), path);
                        assertEquals(ends ? Verdict.REVOKED : Verdict.ACTIVE, fake.client().check(Node.sign(session)),
                                path);
                    });
        }
    }

    @Test
    void anEntryThatCannotMatchIsRefused() {
        for (String route : List.of("/auth/logout", "post /auth/logout", "POST auth/logout", "POST /auth/{*rest}")) {
            var environment = new MockEnvironment().withProperty("revokd.public-logouts", route);
            assertThrows(IllegalArgumentException.class, () -> new RevokdWebFilter().setEnvironment(environment));
        }
    }

    private static String revoked(FakeRevokd fake, Map<String, ?> claims) {
        String token = Node.sign(claims);
        fake.client().write(Write.tokens(token).verified(token));
        return token;
    }

    private static Browser browser(ConfigurableApplicationContext app) {
        return new Browser(app.getEnvironment().getProperty("local.server.port", Integer.class));
    }

    private static ConfigurableApplicationContext start(Class<?> source, String... properties) {
        boolean reactive = source == OnWebFlux.class || source == OutsideOnWebFlux.class;
        return new SpringApplicationBuilder(source).properties(properties)
                .web(reactive ? WebApplicationType.REACTIVE : WebApplicationType.SERVLET)
                .run("--server.address=127.0.0.1", "--server.port=0");
    }
}
