package io.github.revokd;

import static org.junit.jupiter.api.Assertions.assertAll;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import jakarta.servlet.Filter;
import jakarta.servlet.http.HttpServletRequest;
import java.net.http.HttpResponse;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.UUID;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.logging.Logger;
import org.junit.jupiter.api.function.Executable;
import org.junit.jupiter.api.parallel.Isolated;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.boot.WebApplicationType;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.context.ApplicationContextInitializer;
import org.springframework.context.annotation.Bean;
import org.springframework.context.support.GenericApplicationContext;
import org.springframework.http.ResponseEntity;
import org.springframework.test.util.ReflectionTestUtils;
import org.springframework.web.bind.annotation.RequestHeader;
import org.springframework.web.bind.annotation.RequestMapping;
import org.springframework.web.bind.annotation.RestController;
import org.springframework.web.server.WebFilter;
import reactor.core.publisher.Mono;

/** Before which public routes the starter ends the session of a hidden token. The double has no key. */
@Isolated
class PublicLogoutTest {
    private static final String LISTED = "--revokd.public-logouts=POST /*/open/bye,DELETE /accepts/open/session/,"
            + "POST /{way}/open/tenants/{id}/leave,POST /*/open/required,POST /*/open/filter,POST /logout";

    private final List<String> log = new CopyOnWriteArrayList<>();
    private FakeRevokd fake;
    private Browser browser;

    @RestController
    static class Routes {
        @RequestMapping("/*/open/**")
        ResponseEntity<String> any() {
            return ResponseEntity.ok().header("Set-Cookie", "access=; Max-Age=0", "theme=dark").body("bye");
        }

        @RequestMapping("/*/open/required")
        void required(@RequestHeader(Ways.HEADER) String token) { }

        @Bean
        Filter answering() {
            return (request, response, chain) -> {
                if (!((HttpServletRequest) request).getRequestURI().endsWith("/filter")) {
                    chain.doFilter(request, response);
                }
            };
        }

        @Bean
        WebFilter answeringOnWebFlux() {
            return (exchange, chain) ->
                    exchange.getRequest().getPath().value().endsWith("/filter") ? Mono.empty() : chain.filter(exchange);
        }
    }

    @ParameterizedTest
    @ValueSource(booleans = {false, true})
    void eachRoute(boolean reactive) {
        ApplicationContextInitializer<GenericApplicationContext> beans =
                reactive ? ReactiveWays::register : ServletWays::register;
        Logger logger = Logger.getLogger("revokd");
        try (var node = FakeRevokd.start("sub", "sid", Duration.ZERO, true);
                var app = new SpringApplicationBuilder(reactive ? ReactiveWays.class : ServletWays.class, Routes.class)
                        .web(reactive ? WebApplicationType.REACTIVE : WebApplicationType.SERVLET).initializers(beans)
                        .run("--server.address=127.0.0.1", "--server.port=0", LISTED)) {
            fake = node;
            browser = new Browser(app.getEnvironment().getProperty("local.server.port", Integer.class));
            logger.setFilter(line -> !log.add(line.getMessage()));
            List<Executable> tests = new ArrayList<>();
            for (String route : List.of("POST bye", "POST bye/", "DELETE session", "POST tenants/7/leave",
                    "POST required")) {
                tests.add(() -> assertSession(Verdict.REVOKED, "accepts", route));
            }
            for (String route : List.of("GET bye", "POST session", "POST bye/all", "POST logout", "POST sign-out",
                    "POST users/7/open/bye")) {
                tests.add(() -> assertSession(Verdict.ACTIVE, "accepts", route));
            }
            tests.add(this::onlyListedRoutesAndDeleteFailInAnOutage);
            tests.add(this::warnsOfATokenWithoutASession);
            tests.add(reactive ? this::aRepositoryNamesTheToken : this::theLogTellsAFilterToNameTheToken);
            assertAll(tests);
        } finally {
            logger.setFilter(null);
        }
    }

    private void assertSession(Verdict expected, String way, String route) {
        Map<String, UUID> session = Map.of("sub", UUID.randomUUID(), "sid", UUID.randomUUID());
        browser.status(route.replace(" ", " /" + way + "/open/"), Ways.HEADER, revoked(session));
        assertEquals(expected, fake.client().check(Node.sign(session)), way + " " + route);
    }

    private void onlyListedRoutesAndDeleteFailInAnOutage() {
        FakeRevokd.Outage outage = fake.outage();
        try (outage) {
            HttpResponse<String> response = browser.exchange("POST /accepts/open/bye", "", Ways.HEADER, Node.sign());
            assertEquals(503, response.statusCode());
            assertEquals(List.of(), response.headers().allValues("Set-Cookie"), "a retry needs the cookies");
            assertEquals(503, browser.status("POST /accepts/open/bye/", Ways.HEADER, Node.sign()));
            assertEquals(503, browser.status("POST /accepts/open/filter", Ways.HEADER, Node.sign()));
            assertEquals(503, browser.status("DELETE /accepts/open/any", Ways.HEADER, Node.sign()));
            assertEquals(200, browser.status("GET /accepts/open/blog-outline", Ways.HEADER, Node.sign()));
        }
    }

    private void warnsOfATokenWithoutASession() throws ClassNotFoundException {
        Object doubt = ReflectionTestUtils.getField(Class.forName("io.github.revokd.spring.Doubt"), "HIDDEN");
        Set<?> warned = (Set<?>) ReflectionTestUtils.getField(doubt, "logged");
        warned.clear();
        assertEquals(200, browser.status("POST /accepts/open/bye", Ways.HEADER, revoked(Map.of())));
        assertEquals(0, warned.size(), "warnings with a sid");
        assertEquals(200, browser.status("POST /accepts/open/bye", Ways.HEADER,
                revoked(Collections.singletonMap("sid", null))));
        assertEquals(1, warned.size(), "warnings without a sid");
    }

    /** After a first login, a public route no longer loads the user. */
    private void aRepositoryNamesTheToken() {
        assertEquals(200, browser.status("GET /repository/me", Ways.HEADER, Node.sign()));
        assertEquals(200, browser.status("POST /repository/open/bye", Ways.HEADER, revoked(Map.of())));
        assertSession(Verdict.REVOKED, "repository", "POST bye");
    }

    private void theLogTellsAFilterToNameTheToken() {
        assertEquals(400, browser.status("POST /unnamed/open/bye", Ways.HEADER, revoked(Map.of())));
        assertTrue(log.stream().anyMatch(line -> line.matches("the node has no key.*RevokdFilter.accepts.*")),
                log::toString);
    }

    /** Revokes a token alone, as a change of permissions does. */
    private String revoked(Map<String, ?> claims) {
        String token = Node.sign(claims);
        fake.client().write(Write.tokens(token).verified(token));
        return token;
    }
}
