package io.github.revokd;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.revokd.spring.RevokdFilter;
import io.github.revokd.spring.RevokdWebFilter;
import jakarta.servlet.Filter;
import jakarta.servlet.http.HttpServlet;
import java.util.List;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.boot.WebApplicationType;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.boot.web.servlet.ServletRegistrationBean;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.mock.env.MockEnvironment;
import org.springframework.security.config.annotation.web.builders.HttpSecurity;
import org.springframework.security.config.web.server.SecurityWebFiltersOrder;
import org.springframework.security.config.web.server.ServerHttpSecurity;
import org.springframework.security.web.SecurityFilterChain;
import org.springframework.security.web.authentication.UsernamePasswordAuthenticationFilter;
import org.springframework.security.web.server.SecurityWebFilterChain;
import org.springframework.web.bind.annotation.DeleteMapping;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RestController;
import org.springframework.web.reactive.function.server.RouterFunction;
import org.springframework.web.reactive.function.server.RouterFunctions;
import org.springframework.web.reactive.function.server.ServerResponse;
import org.springframework.web.servlet.function.RouterFunctions.Builder;

/** Which applications must set revokd.public-logouts. */
@WithFakeRevokd
class UnstatedLogoutTest {
    @RestController
    static class Harmless {
        @PostMapping({"/login", "/session", "/users/{id}/name"})
        void post() { }

        @GetMapping({"/users/{id}", "/files/**"})
        void get() { }
    }

    @RestController
    static class Suspect {
        @PostMapping("/auth/signOut")
        void named() { }

        @DeleteMapping("/api/session")
        void session() { }

        @PostMapping(path = "/do/{action}", params = "now")
        void variable() { }

        @PostMapping({"/legacy/**", "/other"})
        void wildcard() { }
    }

    @EnableAutoConfiguration
    static class OnServlets {
        @Bean
        SecurityFilterChain security(HttpSecurity http) throws Exception {
            Filter own = (request, response, chain) -> chain.doFilter(request, response);
            return http.addFilterBefore(own, UsernamePasswordAuthenticationFilter.class).build();
        }
    }

    static class UnlistedOnServlets {
        static class OwnServlet extends HttpServlet {
            private static final long serialVersionUID = 1;
        }

        @Bean
        ServletRegistrationBean<OwnServlet> servlet() {
            return new ServletRegistrationBean<>(new OwnServlet(), "/own/*");
        }

        @Bean
        org.springframework.web.servlet.function.RouterFunction<?> router() {
            Builder routes = org.springframework.web.servlet.function.RouterFunctions.route();
            return routes.POST("/bye", request -> null).build();
        }
    }

    @EnableAutoConfiguration
    static class OnWebFlux {
        @Bean
        SecurityWebFilterChain security(ServerHttpSecurity http) {
            return http.addFilterAt((any, chain) -> chain.filter(any), SecurityWebFiltersOrder.AUTHENTICATION).build();
        }
    }

    static class UnlistedOnWebFlux {
        @Bean
        RouterFunction<?> router() {
            return RouterFunctions.route().POST("/bye", request -> ServerResponse.ok().build()).build();
        }
    }

    @EnableAutoConfiguration
    static class OutsideTheChains {
        @Bean
        SecurityFilterChain security(HttpSecurity http) throws Exception {
            return http.build();
        }

        @Bean
        Filter own(Revokd revokd) {
            return (request, response, chain) -> {
                if (request.getParameter("token") != null) {
                    RevokdFilter.accepts(revokd, request.getParameter("token"));
                }
                chain.doFilter(request, response);
            };
        }
    }

    @ParameterizedTest
    @ValueSource(booleans = {false, true})
    void theStartFailsIfARouteBehindAnOwnFilterMayBeALogout(boolean reactive) {
        Class<?> app = reactive ? OnWebFlux.class : OnServlets.class;
        start(app, Harmless.class).close();

        Class<?> unlisted = reactive ? UnlistedOnWebFlux.class : UnlistedOnServlets.class;
        String message = assertThrows(IllegalStateException.class, () -> start(app, Suspect.class, unlisted))
                .getMessage();
        for (String part : List.of("revokd.public-logouts=POST /auth/logout", "revokd.public-logouts=none",
                "/auth/signOut", "/api/session", "/do/{action}", "/legacy/**", "RouterFunction /**")) {
            assertTrue(message.contains(part), part + " in " + message);
        }
        assertEquals(!reactive, message.contains("OwnServlet /**"), message);
    }

    @Test
    void aFilterOutsideTheChainsFailsAtItsFirstCheck() {
        try (var app = start(OutsideTheChains.class, Harmless.class, Suspect.class)) {
            Browser browser = new Browser(app.getEnvironment().getProperty("local.server.port", Integer.class));
            assertEquals(200, browser.call("GET /users/7", null).statusCode());
            assertEquals(500, browser.call("GET /users/7?token=" + Node.sign(), null).statusCode());
        }
    }

    @Test
    void anEntryThatCannotMatchIsRefused() {
        for (String route : List.of("/auth/logout", "post /auth/logout", "POST auth/logout", "POST /auth/{*rest}")) {
            var environment = new MockEnvironment().withProperty("revokd.public-logouts", route);
            assertThrows(IllegalArgumentException.class, () -> new RevokdWebFilter().setEnvironment(environment));
        }
    }

    private static ConfigurableApplicationContext start(Class<?>... sources) {
        return new SpringApplicationBuilder(sources)
                .web(sources[0] == OnWebFlux.class ? WebApplicationType.REACTIVE : WebApplicationType.SERVLET)
                .run("--server.address=127.0.0.1", "--server.port=0");
    }
}
