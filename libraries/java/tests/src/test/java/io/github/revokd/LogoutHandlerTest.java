package io.github.revokd;

import static io.github.revokd.Program.until;
import static org.junit.jupiter.api.Assertions.assertAll;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import io.github.revokd.spring.RevokdFilter;
import io.github.revokd.spring.RevokdLogoutHandler;
import io.github.revokd.spring.RevokdServerLogoutHandler;
import io.github.revokd.spring.RevokdWebFilter;
import jakarta.servlet.Filter;
import jakarta.servlet.http.Cookie;
import jakarta.servlet.http.HttpServletRequest;
import java.io.IOException;
import java.net.http.HttpResponse;
import java.nio.file.Path;
import java.sql.SQLException;
import java.time.Instant;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.UUID;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.function.Predicate;
import java.util.logging.Logger;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.boot.WebApplicationType;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.context.annotation.Bean;
import org.springframework.http.HttpCookie;
import org.springframework.mock.web.MockHttpServletRequest;
import org.springframework.mock.web.MockHttpServletResponse;
import org.springframework.security.config.annotation.web.builders.HttpSecurity;
import org.springframework.security.config.web.server.SecurityWebFiltersOrder;
import org.springframework.security.config.web.server.ServerHttpSecurity;
import org.springframework.security.core.context.ReactiveSecurityContextHolder;
import org.springframework.security.core.context.SecurityContextHolder;
import org.springframework.security.web.SecurityFilterChain;
import org.springframework.security.web.authentication.UsernamePasswordAuthenticationFilter;
import org.springframework.security.web.server.SecurityWebFilterChain;
import org.springframework.test.util.ReflectionTestUtils;
import org.springframework.web.server.WebFilter;
import org.springframework.web.util.WebUtils;
import reactor.core.publisher.Mono;
import reactor.util.context.Context;

/** The handler of the guide beside a real node. The filter takes the login from a header too. */
class LogoutHandlerTest {
    /** Ends the tokens of a key that the application has, and the node lacks. */
    private static final String NEW_KEY = ".bmV3";
    private static final String FORMER_KEY = ".b2xk";
    private static final String UNREACHABLE_KEY = ".ZmFy";
    private static final String THROWING_KEY = ".YmFk";

    /** Is the application's own, so its name says nothing. */
    private static final class SignatureException extends RuntimeException {
        private static final long serialVersionUID = 1;
    }

    private Revokd revokd;
    private Browser browser;

    @EnableAutoConfiguration
    static class Servlet {
        @Bean
        RevokdLogoutHandler handler(Revokd revokd) {
            return new RevokdLogoutHandler(revokd).cookie("access").refreshCookie("refresh");
        }

        @Bean
        SecurityFilterChain security(HttpSecurity http, Revokd revokd, RevokdLogoutHandler handler) throws Exception {
            Filter filter = (any, response, chain) -> {
                HttpServletRequest request = (HttpServletRequest) any;
                Optional.ofNullable(WebUtils.getCookie(request, "access")).map(Cookie::getValue)
                        .or(() -> Optional.ofNullable(request.getHeader(Ways.HEADER)))
                        .filter(token -> verifies(token) && RevokdFilter.accepts(revokd, token))
                        .ifPresent(token -> SecurityContextHolder.getContext().setAuthentication(Ways.user(null)));
                chain.doFilter(request, response);
            };
            return http.csrf(csrf -> csrf.disable())
                    .logout(logout -> logout.addLogoutHandler(handler).deleteCookies("access", "refresh"))
                    .addFilterBefore(filter, UsernamePasswordAuthenticationFilter.class).build();
        }
    }

    @EnableAutoConfiguration
    static class Reactive {
        @Bean
        RevokdServerLogoutHandler handler(Revokd revokd) {
            return new RevokdServerLogoutHandler(revokd).cookie("access").refreshCookie("refresh");
        }

        @Bean
        SecurityWebFilterChain security(ServerHttpSecurity http, Revokd revokd, RevokdServerLogoutHandler handler) {
            WebFilter filter = (exchange, chain) -> Mono
                    .justOrEmpty(exchange.getRequest().getCookies().getFirst("access")).map(HttpCookie::getValue)
                    .switchIfEmpty(Mono.justOrEmpty(exchange.getRequest().getHeaders().getFirst(Ways.HEADER)))
                    .filter(LogoutHandlerTest::verifies).filterWhen(token -> RevokdWebFilter.accepts(revokd, token))
                    .map(token -> ReactiveSecurityContextHolder.withAuthentication(Ways.user(null)))
                    .defaultIfEmpty(Context.empty()).flatMap(context -> chain.filter(exchange).contextWrite(context));
            return http.csrf(csrf -> csrf.disable()).logout(logout -> logout.logoutHandler(handler))
                    .addFilterAt(filter, SecurityWebFiltersOrder.AUTHENTICATION).build();
        }
    }

    @ParameterizedTest
    @ValueSource(booleans = {false, true})
    void theHandler(boolean reactive, @TempDir Path directory) throws IOException, ClassNotFoundException {
        try (Node node = Node.in(directory, false)) {
            node.start();
            try (var app = new SpringApplicationBuilder(reactive ? Reactive.class : Servlet.class)
                    .web(reactive ? WebApplicationType.REACTIVE : WebApplicationType.SERVLET)
                    .run("--server.address=127.0.0.1", "--server.port=0", "--revokd.url=" + node.url,
                            "--revokd.timeout=60", "--revokd.public-logouts=none")) {
                revokd = app.getBean(Revokd.class);
                browser = new Browser(app.getEnvironment().getProperty("local.server.port", Integer.class));
                assertAll(this::warnsIfTheLoginStaysValid, this::keepsCookiesForARetry,
                        this::deletesCookiesThatTheFilterRejects);

                Predicate<String> verifier = token -> {
                    if (token.endsWith(UNREACHABLE_KEY)) {
                        throw new IllegalStateException(new SQLException("the keys cannot be read"));
                    }
                    if (token.endsWith(THROWING_KEY)) {
                        throw new SignatureException();
                    }
                    return verifies(token);
                };
                if (reactive) {
                    app.getBean(RevokdServerLogoutHandler.class).verifiedBy(verifier);
                } else {
                    checksNoUnverifiedLogin();
                    app.getBean(RevokdLogoutHandler.class).verifiedBy(verifier);
                }
                deletesCookiesOfAFormerKey();
            }
        }
    }

    @Test
    void anOutageDeletesNoCookie() {
        try (FakeRevokd fake = FakeRevokd.start()) {
            fake.outage();
            var request = new MockHttpServletRequest();
            var response = new MockHttpServletResponse();
            request.setCookies(new Cookie("access", Node.sign()));
            var handler = new RevokdLogoutHandler(fake.client()).cookie("access").verifiedBy(token -> false);
            RevokdException error = assertThrows(RevokdException.class, () -> handler.logout(request, response, null));
            assertEquals(503, error.status());
            assertEquals(List.of(), response.getHeaders("Set-Cookie"));
        }
    }

    private void warnsIfTheLoginStaysValid() throws ClassNotFoundException {
        forget("VALID_LOGIN");
        List<String> log = new CopyOnWriteArrayList<>();
        Logger logger = Logger.getLogger("revokd");
        logger.setFilter(line -> !line.getMessage().contains("left its login valid") || log.add("warned"));
        try {
            String login = Node.sign(Map.of("sub", "bea"));
            browser.status("GET /any", Ways.HEADER, login);
            for (String claim : List.of("sid", "session_id", "session_state", "origin_jti", "sessionId")) {
                Map<String, Object> session = new HashMap<>(Map.of("sub", "ann"));
                session.put("sid", null);
                session.put(claim, UUID.randomUUID());
                String header = Node.sign(session);
                assertEquals(302, logOut("refresh=" + Node.sign(session), Ways.HEADER, header).statusCode());
                assertEquals(Verdict.Kind.REVOKED, revokd.check(header).kind(), claim);
            }
            assertEquals(302, logOut("access=" + Node.sign(), "X-Gateway", Node.sign()).statusCode());
            assertEquals(List.of(), log, "after logouts that end their login");

            assertEquals(302, logOut("refresh=" + Node.sign(Map.of("sub", "bea")), Ways.HEADER, login).statusCode());
            assertEquals(302, logOut("theme=dark", Ways.HEADER, login).statusCode(), "a retry without the cookie");
            until("the warning", () -> !log.isEmpty());
            assertEquals(Verdict.ACTIVE, revokd.check(login), "a token that the handler does not name");
        } finally {
            logger.setFilter(null);
        }
    }

    /** On servlets the logout precedes the filter. A node would learn from the claims of whatever it is asked about. */
    private void checksNoUnverifiedLogin() throws ClassNotFoundException {
        Set<?> warned = forget("VALID_LOGIN");
        Map<Verdict.Kind, Long> before = revokd.status().verdicts();
        assertEquals(302, logOut("refresh=" + Node.sign(), Ways.HEADER, Node.forge(Node.sign())).statusCode());
        until("the warning", () -> !warned.isEmpty());
        assertEquals(before, revokd.status().verdicts(), "checks");

        warned.clear();
        Map<String, String> blank = Map.of("sid", "");
        assertEquals(302, logOut("refresh=" + Node.sign(blank), Ways.HEADER, Node.sign(blank)).statusCode());
        until("the warning for an empty session id", () -> !warned.isEmpty());

        String ofNull = Node.sign().replaceFirst("\\..*\\.", ".bnVsbA."); // the payload is null
        assertEquals(302, logOut("refresh=" + Node.sign(), Ways.HEADER, ofNull).statusCode());
    }

    private void keepsCookiesForARetry() {
        assertFails(signed(NEW_KEY), signed(NEW_KEY), List.of());
        assertFails("", signed(NEW_KEY), List.of());
        assertFails(Node.sign(), signed(NEW_KEY), List.of());

        // The filter rejects this token whatever its key.
        String expired = Node.forge(Node.sign(Map.of("exp", Instant.now().minusSeconds(120))));
        assertFails(expired, signed(NEW_KEY), List.of());
    }

    private void deletesCookiesThatTheFilterRejects() {
        assertFails(signed(FORMER_KEY), signed(FORMER_KEY), List.of("access", "refresh"));
    }

    private void deletesCookiesOfAFormerKey() {
        assertFails(signed(UNREACHABLE_KEY), signed(UNREACHABLE_KEY), List.of());
        assertFails(signed(THROWING_KEY), signed(THROWING_KEY), List.of());
        assertFails("", signed(FORMER_KEY), List.of("access", "refresh"));
        assertFails(signed(FORMER_KEY), signed(FORMER_KEY), List.of("access", "refresh"));

        String good = Node.sign();
        assertFails(signed(FORMER_KEY), good, List.of("access", "refresh"));
        assertEquals(Verdict.REVOKED, revokd.checkNow(good), "the refresh token beside a former key");

        good = Node.sign();
        assertFails(good, signed(FORMER_KEY), List.of("access", "refresh"));
        assertEquals(Verdict.REVOKED, revokd.checkNow(good), "the access token beside a former key");
    }

    private void assertFails(String access, String refresh, List<String> deleted) {
        HttpResponse<String> response = logOut("theme=dark; access=" + access + "; refresh=" + refresh, "X-Any", "1");
        assertEquals(400, response.statusCode());
        assertEquals(deleted, response.headers().allValues("Set-Cookie").stream()
                .map(line -> line.replaceFirst("=; (?=.*Path=/)(?=.*(1970|Max-Age=0)).*", "")).sorted().toList());
    }

    private HttpResponse<String> logOut(String cookies, String header, String value) {
        return browser.exchange("POST /logout", "", "Cookie", cookies, header, value);
    }

    /** Returns the emptied record of a warning. A process logs each once, and other tests have run in this one. */
    private static Set<?> forget(String warning) throws ClassNotFoundException {
        Object doubt = ReflectionTestUtils.getField(Class.forName("io.github.revokd.spring.Doubt"), warning);
        Set<?> logged = (Set<?>) ReflectionTestUtils.getField(doubt, "logged");
        logged.clear();
        return logged;
    }

    private static String signed(String key) {
        return Node.sign().replaceFirst("\\.[^.]*$", key);
    }

    private static boolean verifies(String token) {
        return token.endsWith(NEW_KEY) || Ways.verifies(token);
    }
}
