package logouts;

import io.github.revokd.Revokd;
import io.github.revokd.spring.RevokdFilter;
import jakarta.servlet.Filter;
import jakarta.servlet.ServletException;
import jakarta.servlet.http.Cookie;
import jakarta.servlet.http.HttpServletRequest;
import java.util.List;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.context.support.GenericApplicationContext;
import org.springframework.http.HttpStatus;
import org.springframework.security.config.annotation.web.builders.HttpSecurity;
import org.springframework.security.config.http.SessionCreationPolicy;
import org.springframework.security.core.context.SecurityContextHolder;
import org.springframework.security.web.SecurityFilterChain;
import org.springframework.security.web.authentication.HttpStatusEntryPoint;
import org.springframework.security.web.authentication.UsernamePasswordAuthenticationFilter;
import org.springframework.security.web.authentication.logout.HttpStatusReturningLogoutSuccessHandler;
import org.springframework.util.function.ThrowingSupplier;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RestController;
import org.springframework.web.util.WebUtils;

@EnableAutoConfiguration
@RestController
class OnServlets extends Routes {
    @PostMapping("/*/logout-request")
    void logout(HttpServletRequest request) throws ServletException {
        request.logout();
    }

    static void register(GenericApplicationContext app, List<String> ways) {
        ways.forEach(way -> app.registerBean(way, SecurityFilterChain.class,
                ThrowingSupplier.of(() -> chain(way, app.getBean(HttpSecurity.class), app.getBean(Revokd.class)))));
    }

    private static SecurityFilterChain chain(String way, HttpSecurity http, Revokd revokd) throws Exception {
        String[] closed = way.equals("stated") ? new String[] {"/*/me"} : new String[] {"/*/me", "/*/logout-request"};
        http.securityMatcher("/" + way + "/*").csrf(csrf -> csrf.disable())
                .sessionManagement(sessions -> sessions.sessionCreationPolicy(SessionCreationPolicy.STATELESS))
                .authorizeHttpRequests(all -> all.requestMatchers(closed).authenticated().anyRequest().permitAll())
                .exceptionHandling(all ->
                        all.authenticationEntryPoint(new HttpStatusEntryPoint(HttpStatus.UNAUTHORIZED)))
                .logout(logout -> logout.logoutUrl("/" + way + "/logout")
                        .logoutSuccessHandler(new HttpStatusReturningLogoutSuccessHandler()));
        if (way.equals("stated")) {
            Stated.add(http, revokd);
        }
        if (way.equals("server")) {
            return http.oauth2ResourceServer(
                    server -> server.bearerTokenResolver(OnServlets::token).jwt(jwt -> jwt.decoder(DECODER))).build();
        }

        boolean asks = way.equals("accepts") || way.equals("stated");
        Filter filter = (request, response, chain) -> {
            String token = token((HttpServletRequest) request);
            if (verifies(token) && (!asks || RevokdFilter.accepts(revokd, token))) {
                SecurityContextHolder.getContext().setAuthentication(user(token, way.equals("credentials")));
            }
            chain.doFilter(request, response);
        };
        return http.addFilterBefore(filter, UsernamePasswordAuthenticationFilter.class).build();
    }

    private static String token(HttpServletRequest request) {
        Cookie cookie = COOKIES ? WebUtils.getCookie(request, "access") : null;
        return pick(cookie == null ? null : cookie.getValue(), COOKIES ? null : request.getHeader("Authorization"));
    }
}
