package io.github.revokd;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.revokd.spring.RevokdWebFilter;
import java.net.http.HttpResponse;
import java.util.List;
import java.util.Map;
import java.util.Set;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.WebApplicationType;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.context.ApplicationContextInitializer;
import org.springframework.context.support.GenericApplicationContext;
import org.springframework.mock.env.MockEnvironment;
import org.springframework.test.util.ReflectionTestUtils;
import org.springframework.web.bind.annotation.CookieValue;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RequestHeader;
import org.springframework.web.bind.annotation.RestController;

/** Routes that take an access token and a refresh token. */
@WithFakeRevokd
class BothTokensTest {
    private static final String NEW = "a-new-token";

    private FakeRevokd fake;
    private Browser browser;

    /** All are public. */
    @RestController
    static class Routes {
        @Autowired
        private Revokd revokd;

        @PostMapping({"/*/renew/open", "/*/unlisted/open"})
        String renew(@RequestHeader(Ways.HEADER) String old, @CookieValue String refresh) {
            revokd.allowNow(refresh);
            return Ways.verifies(old) ? NEW : "no old token";
        }

        @PostMapping({"/*/logout/open", "/*/unlisted-logout/open"})
        void logout(@RequestHeader(name = Ways.HEADER, required = false) String old, @CookieValue String refresh) {
            if (old != null) {
                revokd.logout(old, refresh);
            }
        }
    }

    @ParameterizedTest
    @ValueSource(booleans = {false, true})
    void onlyListedRoutesSeeARevokedToken(boolean reactive, FakeRevokd node) throws ClassNotFoundException {
        ApplicationContextInitializer<GenericApplicationContext> beans =
                reactive ? ReactiveWays::register : ServletWays::register;
        try (var app = new SpringApplicationBuilder(reactive ? ReactiveWays.class : ServletWays.class, Routes.class)
                .web(reactive ? WebApplicationType.REACTIVE : WebApplicationType.SERVLET).initializers(beans)
                .run("--server.address=127.0.0.1", "--server.port=0",
                        "--revokd.both-tokens=/accepts/renew/open, /accepts/logout/open,/accepts/me")) {
            fake = node;
            browser = new Browser(app.getEnvironment().getProperty("local.server.port", Integer.class));
            Object doubt = ReflectionTestUtils.getField(Class.forName("io.github.revokd.spring.Doubt"), "HIDDEN");
            Set<?> warned = (Set<?>) ReflectionTestUtils.getField(doubt, "logged");
            warned.clear();

            assertEquals(NEW, post("renew", revoked(), sign()).body());
            assertEquals(401, post("renew", revoked(), revoked()).statusCode(), "without a good refresh token");
            String refresh = sign();
            assertEquals(200, post("logout", revoked(), refresh).statusCode());
            assertEquals(Verdict.REVOKED, fake.client().check(refresh), "the refresh token after the logout");
            assertTrue(browser.status("GET /accepts/me", Ways.HEADER, revoked()) >= 401, "a listed protected route");
            assertEquals(Set.of(), warned, "after listed routes");

            assertEquals(401, post("unlisted", revoked(), sign()).statusCode());
            assertEquals(1, warned.size(), "warnings after an unlisted renewal");
            warned.clear();
            assertEquals(200, post("unlisted-logout", revoked(), sign()).statusCode());
            Program.until("the warning after an unlisted logout", () -> !warned.isEmpty());
        }
    }

    @Test
    void aPathThatCannotMatchIsRefused() {
        for (String path : List.of("auth/refresh", "/auth/**", "/{tenant}/refresh")) {
            var environment = new MockEnvironment().withProperty("revokd.both-tokens", path);
            assertThrows(IllegalArgumentException.class, () -> new RevokdWebFilter().setEnvironment(environment), path);
        }
    }

    private HttpResponse<String> post(String route, String access, String refresh) {
        return browser.exchange("POST /accepts/" + route + "/open", "", Ways.HEADER, access, "Cookie",
                "refresh=" + refresh);
    }

    private String revoked() {
        String token = sign();
        fake.client().revoke(token);
        return token;
    }

    private static String sign() {
        return Node.sign(Map.of("sub", "ann"));
    }
}
