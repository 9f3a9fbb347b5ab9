package io.github.revokd;

import static org.junit.jupiter.api.Assertions.assertAll;
import static org.junit.jupiter.api.Assertions.assertEquals;

import jakarta.servlet.http.HttpServletResponse;
import java.io.IOException;
import java.net.http.HttpResponse;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.WebApplicationType;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.context.ApplicationContextInitializer;
import org.springframework.context.support.GenericApplicationContext;
import org.springframework.http.ResponseEntity;
import org.springframework.web.bind.annotation.CookieValue;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RequestHeader;
import org.springframework.web.bind.annotation.RestController;

/** Routes that take an access token and a refresh token. */
@WithFakeRevokd
class BothTokensTest {
    private static final List<String> RUNS = new CopyOnWriteArrayList<>();
    private static final String NEW = "a-new-token";

    private FakeRevokd fake;
    private Browser browser;

    /** All are public. */
    @RestController
    static class Routes {
        @Autowired
        private Revokd revokd;

        @PostMapping("/*/renew/open")
        CompletableFuture<String> renew(@RequestHeader(Ways.HEADER) String old, @CookieValue String refresh) {
            revokd.allowNow(refresh);
            return CompletableFuture.completedFuture(Ways.verifies(old) ? NEW : "no old token");
        }

        @PostMapping("/*/rotate/open")
        String rotate(@RequestHeader(Ways.HEADER) String old, @CookieValue("refresh") String refresh) {
            revokd.rotateAsync(refresh).join();
            return NEW;
        }

        @PostMapping("/*/bye/open")
        void bye(@RequestHeader(name = Ways.HEADER, required = false) String old, @CookieValue String refresh) {
            if (old != null) {
                revokd.logout(old, refresh);
            }
        }

        @PostMapping("/*/alone/open")
        String alone(@RequestHeader(Ways.HEADER) String old) {
            RUNS.add("alone");
            return NEW;
        }

        @PostMapping("/*/careless/open")
        ResponseEntity<String> careless(@RequestHeader(Ways.HEADER) String old, @CookieValue String refresh) {
            RUNS.add("careless");
            revokd.logout(old);
            return ResponseEntity.ok().header("Set-Cookie", "access=" + NEW).body(NEW.repeat(10_000));
        }

        @PostMapping("/*/bodiless/open")
        ResponseEntity<Void> bodiless(@RequestHeader(Ways.HEADER) String old, @CookieValue String refresh) {
            return ResponseEntity.noContent().header("Renewed", NEW).build();
        }

        @PostMapping("/*/later/open")
        CompletableFuture<String> later(@RequestHeader(Ways.HEADER) String old, @CookieValue String refresh) {
            return CompletableFuture.supplyAsync(() -> NEW);
        }

        /** It needs the refresh token only if the access token is gone. */
        @PostMapping("/*/page/open")
        String page(@RequestHeader(Ways.HEADER) Optional<String> old, @CookieValue String refresh) {
            if (old.isPresent()) {
                return "the page";
            }
            revokd.allowNow(refresh);
            return NEW;
        }
    }

    @RestController
    static class ServletRoutes {
        @PostMapping("/*/redirect/open")
        void redirect(@RequestHeader(Ways.HEADER) String old, @CookieValue String refresh, HttpServletResponse response)
                throws IOException {
            response.addHeader("Set-Cookie", "access=" + NEW);
            response.sendRedirect("/");
        }
    }

    @ParameterizedTest
    @ValueSource(booleans = {false, true})
    void bothTokens(boolean reactive, FakeRevokd node) {
        ApplicationContextInitializer<GenericApplicationContext> beans =
                reactive ? ReactiveWays::register : ServletWays::register;
        Class<?>[] sources = reactive ? new Class<?>[] {ReactiveWays.class, Routes.class}
                : new Class<?>[] {ServletWays.class, Routes.class, ServletRoutes.class};
        try (var app = new SpringApplicationBuilder(sources)
                .web(reactive ? WebApplicationType.REACTIVE : WebApplicationType.SERVLET).initializers(beans)
                .run("--server.address=127.0.0.1", "--server.port=0")) {
            fake = node;
            browser = new Browser(app.getEnvironment().getProperty("local.server.port", Integer.class));
            RUNS.clear();
            assertAll(this::aGoodRefreshTokenRenews, this::aLogoutRevokesTheRefreshToken,
                    () -> aRevokedTokenAloneRenewsNothing(reactive), this::aPageStillRenewsByItself);
        }
    }

    private void aGoodRefreshTokenRenews() {
        for (String route : List.of("renew", "rotate")) {
            assertEquals(NEW, post(route, revoked("ann"), sign("ann")).body(), route);
            assertNoToken(route, revoked("ann"), revoked("ann"));
            assertNoToken(route, revoked("ann"), sign("bea"));
        }
    }

    private void aLogoutRevokesTheRefreshToken() {
        assertEquals(200, post("bye", revoked("ann"), revoked("ann")).statusCode(), "a call that teaches nothing");
        assertEquals(200, post("bye", sign("ann"), sign("ann")).statusCode());
        String refresh = sign("ann");
        assertEquals(200, post("bye", revoked("ann"), refresh).statusCode());
        assertEquals(Verdict.REVOKED, fake.client().check(refresh), "the refresh token after the logout");
    }

    private void aRevokedTokenAloneRenewsNothing(boolean reactive) {
        assertNoToken("careless", revoked("ann"), revoked("ann"));
        assertEquals(List.of(), RUNS, "the routes that ran without a good token");
        for (String route : List.of("alone", "careless", "careless", "bodiless", "later")) {
            assertNoToken(route, revoked("ann"), sign("ann"));
        }
        assertEquals(List.of("careless"), RUNS, "a route runs only until it is seen to ignore the refresh token");
        if (!reactive) {
            assertNoToken("redirect", revoked("ann"), sign("ann"));
        }
    }

    private void aPageStillRenewsByItself() {
        assertEquals(NEW, post("page", revoked("ann"), sign("ann")).body(), "as the first request");
        assertEquals("the page", post("page", sign("ann"), sign("ann")).body());
        assertEquals(NEW, post("page", revoked("ann"), sign("ann")).body(), "after other requests");
    }

    private void assertNoToken(String route, String access, String refresh) {
        HttpResponse<String> response = post(route, access, refresh);
        assertEquals(401, response.statusCode(), route);
        assertEquals(false, (response.headers().map() + response.body()).contains(NEW), route + " gives a token");
    }

    private HttpResponse<String> post(String route, String access, String refresh) {
        return browser.exchange("POST /accepts/" + route + "/open", "", Ways.HEADER, access, "Cookie",
                "refresh=" + refresh);
    }

    private String revoked(String user) {
        String token = sign(user);
        fake.client().revoke(token);
        return token;
    }

    private static String sign(String user) {
        return Node.sign(Map.of("sub", user));
    }
}
