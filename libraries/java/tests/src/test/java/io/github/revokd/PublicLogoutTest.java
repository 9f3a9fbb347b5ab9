package io.github.revokd;

import static org.junit.jupiter.api.Assertions.assertAll;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import jakarta.servlet.http.HttpServletResponse;
import java.io.IOException;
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
import org.springframework.context.support.GenericApplicationContext;
import org.springframework.http.HttpStatus;
import org.springframework.http.ResponseEntity;
import org.springframework.security.access.AccessDeniedException;
import org.springframework.test.util.ReflectionTestUtils;
import org.springframework.web.bind.annotation.ModelAttribute;
import org.springframework.web.bind.annotation.RequestHeader;
import org.springframework.web.bind.annotation.RequestMapping;
import org.springframework.web.bind.annotation.RequestParam;
import org.springframework.web.bind.annotation.RestController;
import org.springframework.web.server.ResponseStatusException;

/** After which public routes the starter ends the session of a hidden token. The double has no key. */
@Isolated
class PublicLogoutTest {
    private static volatile FakeRevokd fake;
    private static volatile FakeRevokd.Outage outage;

    private final List<String> log = new CopyOnWriteArrayList<>();
    private Browser browser;

    @RestController
    static class Routes {
        /** Runs after the check of the token, and before Spring looks for the route's arguments. */
        @ModelAttribute
        void stopTheNode(@RequestParam(required = false) String down) {
            if (down != null) {
                outage = fake.outage();
            }
        }

        @RequestMapping("/*/open/**")
        ResponseEntity<String> any(@RequestParam(defaultValue = "200") int status) {
            return ResponseEntity.status(status).header("Set-Cookie", "access=; Max-Age=0", "theme=dark").body("bye");
        }

        @RequestMapping("/*/open/denied/logout")
        void denied() {
            throw new AccessDeniedException("as @PreAuthorize does");
        }

        @RequestMapping("/*/open/missing/logout")
        void missing() {
            throw new ResponseStatusException(HttpStatus.NOT_FOUND);
        }

        @RequestMapping("/*/open/servlet/logout")
        void sendError(HttpServletResponse response) throws IOException {
            response.sendError(403);
        }

        @RequestMapping("/*/open/required/logout")
        void required(@RequestHeader(Ways.HEADER) String token) { }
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
                        .run("--server.address=127.0.0.1", "--server.port=0")) {
            fake = node;
            browser = new Browser(app.getEnvironment().getProperty("local.server.port", Integer.class));
            logger.setFilter(line -> !log.add(line.getMessage()));
            List<Executable> tests = new ArrayList<>();
            for (String route : List.of("POST logout", "POST v1/auth/sign-out", "POST users/me/logout",
                    "DELETE session", "POST required/logout")) {
                tests.add(() -> assertSession(Verdict.REVOKED, "accepts", route));
            }
            for (String route : List.of("GET logout.svg", "GET logout", "HEAD logout", "OPTIONS logout",
                    "POST logout-others", "POST logout/all", "POST force-logout", "POST admin/logout", "POST 7/logout",
                    "POST users/bea/logout", "POST " + UUID.randomUUID() + "/logout", "DELETE users/7/session",
                    "POST logout?status=401", "POST logout?status=403", "POST logout?status=404",
                    "POST logout?status=405", "POST denied/logout", "POST missing/logout", "POST servlet/logout")) {
                tests.add(() -> assertSession(Verdict.ACTIVE, "accepts", route));
            }
            tests.add(() -> keepsTheCookiesInAnOutage("logout", List.of("theme=dark")));
            tests.add(() -> keepsTheCookiesInAnOutage("required/logout", List.of()));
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

    private void keepsTheCookiesInAnOutage(String path, List<String> cookies) {
        HttpResponse<String> response =
                browser.exchange("POST /accepts/open/" + path + "?down=1", "", Ways.HEADER, revoked(Map.of()));
        outage.close();
        assertEquals(503, response.statusCode(), path);
        assertEquals(cookies, response.headers().allValues("Set-Cookie"), path);
    }

    private void warnsOfATokenWithoutASession() throws ClassNotFoundException {
        Object doubt = ReflectionTestUtils.getField(Class.forName("io.github.revokd.spring.Doubt"), "HIDDEN");
        Set<?> warned = (Set<?>) ReflectionTestUtils.getField(doubt, "logged");
        warned.clear();
        assertEquals(200, browser.status("POST /accepts/open/logout", Ways.HEADER, revoked(Map.of())));
        assertEquals(0, warned.size(), "warnings with a sid");
        assertEquals(200, browser.status("POST /accepts/open/logout", Ways.HEADER,
                revoked(Collections.singletonMap("sid", null))));
        assertEquals(1, warned.size(), "warnings without a sid");
    }

    /** After a first login, a public route no longer loads the user. */
    private void aRepositoryNamesTheToken() {
        assertEquals(200, browser.status("GET /repository/me", Ways.HEADER, Node.sign()));
        assertEquals(200, browser.status("POST /repository/open/logout", Ways.HEADER, revoked(Map.of())));
        assertSession(Verdict.REVOKED, "repository", "POST logout");
    }

    private void theLogTellsAFilterToNameTheToken() {
        assertEquals(400, browser.status("POST /unnamed/open/logout", Ways.HEADER, revoked(Map.of())));
        assertTrue(log.stream().anyMatch(line -> line.matches("the node has no key.*RevokdFilter.accepts.*")),
                log::toString);
    }

    /** Revokes a token alone, as a change of permissions does. */
    private static String revoked(Map<String, ?> claims) {
        String token = Node.sign(claims);
        fake.client().write(Write.tokens(token).verified(token));
        return token;
    }
}
