package app;

import io.github.revokd.Revokd;
import io.github.revokd.spring.RevokdFilter;
import jakarta.servlet.Filter;
import jakarta.servlet.http.HttpServletRequest;
import java.security.Principal;
import java.util.List;
import javax.crypto.spec.SecretKeySpec;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.boot.autoconfigure.condition.ConditionalOnWebApplication;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;
import org.springframework.context.annotation.Import;
import org.springframework.core.annotation.Order;
import org.springframework.http.HttpStatus;
import org.springframework.http.ResponseEntity;
import org.springframework.security.authentication.UsernamePasswordAuthenticationToken;
import org.springframework.security.config.Customizer;
import org.springframework.security.config.annotation.web.builders.HttpSecurity;
import org.springframework.security.config.annotation.web.configuration.EnableWebSecurity;
import org.springframework.security.config.annotation.web.reactive.EnableWebFluxSecurity;
import org.springframework.security.config.web.server.ServerHttpSecurity;
import org.springframework.security.core.annotation.AuthenticationPrincipal;
import org.springframework.security.core.context.SecurityContextHolder;
import org.springframework.security.oauth2.jwt.Jwt;
import org.springframework.security.oauth2.jwt.JwtDecoder;
import org.springframework.security.oauth2.jwt.NimbusJwtDecoder;
import org.springframework.security.oauth2.jwt.NimbusReactiveJwtDecoder;
import org.springframework.security.web.SecurityFilterChain;
import org.springframework.security.web.authentication.UsernamePasswordAuthenticationFilter;
import org.springframework.security.web.server.SecurityWebFilterChain;
import org.springframework.web.bind.annotation.CrossOrigin;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RequestParam;
import org.springframework.web.bind.annotation.RestController;

/** An application for the tests with the fake: a resource server, and below /own a filter of its own. It has no URL. */
@SpringBootApplication
@Import({Shop.Servlet.class, Shop.Reactive.class, Shop.Routes.class})
class Shop {
    static final SecretKeySpec KEY = new SecretKeySpec(new byte[32], "HmacSHA256");
    static final String ORIGIN = "https://shop.example";

    @RestController
    @CrossOrigin(ORIGIN)
    static class Routes {
        private final Revokd revokd;

        Routes(Revokd revokd) {
            this.revokd = revokd;
        }

        @GetMapping({"/me", "/own/me", "/own/throwing"})
        String me(Principal user) {
            return user.getName();
        }

        @PostMapping("/logout-here")
        void logout(@AuthenticationPrincipal Jwt jwt) {
            revokd.logout(jwt.getTokenValue());
        }

        @PostMapping("/logout-verified")
        void logoutVerified(@AuthenticationPrincipal Jwt jwt) {
            revokd.verified(jwt.getTokenValue()).logout();
        }

        @PostMapping("/logout-everywhere")
        void logoutEverywhere(@AuthenticationPrincipal Jwt jwt) {
            revokd.logoutEverywhere(jwt.getTokenValue());
        }

        @PostMapping("/own/login")
        ResponseEntity<String> login(@RequestParam String password) {
            return password.equals("tulip") ? ResponseEntity.ok("welcome")
                    : ResponseEntity.status(HttpStatus.UNAUTHORIZED).body("wrong password");
        }
    }

    /** Neither chain calls cors(), so only Spring MVC knows the origins. */
    @Configuration(proxyBeanMethods = false)
    @ConditionalOnWebApplication(type = ConditionalOnWebApplication.Type.SERVLET)
    @EnableWebSecurity
    static class Servlet {
        @Bean
        JwtDecoder decoder() {
            return NimbusJwtDecoder.withSecretKey(KEY).build();
        }

        @Bean
        @Order(1)
        SecurityFilterChain own(HttpSecurity http, Revokd revokd) throws Exception {
            JwtDecoder verifier = NimbusJwtDecoder.withSecretKey(KEY).build();
            Filter filter = (any, response, chain) -> {
                HttpServletRequest request = (HttpServletRequest) any;
                String token = request.getHeader("X-Token");
                String user = token == null ? null : verifier.decode(token).getSubject();
                if (token != null && request.getRequestURI().endsWith("/throwing")) {
                    revokd.allow(token);
                }
                if (token != null && RevokdFilter.accepts(revokd, token)) {
                    SecurityContextHolder.getContext().setAuthentication(
                            new UsernamePasswordAuthenticationToken(user, "", List.of()));
                }
                chain.doFilter(request, response);
            };
            return http.securityMatcher("/own/**").csrf(csrf -> csrf.disable())
                    .authorizeHttpRequests(
                            all -> all.requestMatchers("/own/login").permitAll().anyRequest().authenticated())
                    .addFilterBefore(filter, UsernamePasswordAuthenticationFilter.class).build();
        }

        @Bean
        SecurityFilterChain resourceServer(HttpSecurity http) throws Exception {
            return http.authorizeHttpRequests(
                            all -> all.requestMatchers("/actuator/**").permitAll().anyRequest().authenticated())
                    .oauth2ResourceServer(server -> server.jwt(Customizer.withDefaults())).build();
        }
    }

    @Configuration(proxyBeanMethods = false)
    @ConditionalOnWebApplication(type = ConditionalOnWebApplication.Type.REACTIVE)
    @EnableWebFluxSecurity
    static class Reactive {
        @Bean
        SecurityWebFilterChain resourceServer(ServerHttpSecurity http) {
            return http.csrf(csrf -> csrf.disable()).authorizeExchange(all -> all.anyExchange().authenticated())
                    .oauth2ResourceServer(server -> server.jwt(
                            jwt -> jwt.jwtDecoder(NimbusReactiveJwtDecoder.withSecretKey(KEY).build()))).build();
        }
    }
}
