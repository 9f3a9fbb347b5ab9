package io.github.revokd;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.revokd.spring.RevokdWebFilter;
import java.net.http.HttpResponse;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.UUID;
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

        @PostMapping({"/*/open/renew", "/*/open/unlisted"})
        String renew(@RequestHeader(Ways.HEADER) String old, @CookieValue String refresh) {
            revokd.allowNow(refresh);
            return Ways.verifies(old) ? NEW : "no old token";
        }

        @PostMapping({"/*/open/logout", "/*/open/sign-out", "/*/open/revoke", "/*/open/blog-outline"})
        String logout(@RequestHeader(name = Ways.HEADER, required = false) String old, @CookieValue String refresh) {
            if (old != null) {
                revokd.logout(old, refresh);
            }
            return old == null ? "no old token" : "an old token";
        }

        @PostMapping("/*/open/logoff")
        void withoutBody() { }
    }

    @ParameterizedTest
    @ValueSource(booleans = {false, true})
    void onlyListedRoutesSeeARevokedToken(boolean reactive, FakeRevokd node) throws ClassNotFoundException {
        ApplicationContextInitializer<GenericApplicationContext> beans =
                reactive ? ReactiveWays::register : ServletWays::register;
        try (var app = new SpringApplicationBuilder(reactive ? ReactiveWays.class : ServletWays.class, Routes.class)
                .web(reactive ? WebApplicationType.REACTIVE : WebApplicationType.SERVLET).initializers(beans)
                .run("--server.address=127.0.0.1", "--server.port=0",
                        "--revokd.both-tokens=/accepts/open/renew, /accepts/open/logout,/accepts/me",
                        "--revokd.public-logouts=POST /*/open/logout,POST /*/open/sign-out,POST /*/open/logoff")) {
            fake = node;
            browser = new Browser(app.getEnvironment().getProperty("local.server.port", Integer.class));
            Object doubt = ReflectionTestUtils.getField(Class.forName("io.github.revokd.spring.Doubt"), "HIDDEN");
            Set<?> warned = (Set<?>) ReflectionTestUtils.getField(doubt, "logged");
            warned.clear();

            assertEquals(NEW, post("renew", revoked(), sign()).body());
            assertEquals(401, post("renew", revoked(), revoked()).statusCode(), "without a good refresh token");
            for (String route : List.of("accepts/logout", "credentials/logout", "unnamed/sign-out", "accepts/logoff")) {
                assertEquals(Verdict.REVOKED, refreshTokenAfter(route), route);
            }
            assertTrue(browser.status("GET /accepts/me", Ways.HEADER, revoked()) >= 401, "a listed protected route");
            assertEquals(Set.of(), warned, "after listed routes");

            assertEquals(401, post("unlisted", revoked(), sign()).statusCode());
            assertEquals(1, warned.size(), "warnings after an unlisted renewal");
            assertEquals(Verdict.ACTIVE, refreshTokenAfter("accepts/blog-outline"));
            assertEquals(Verdict.ACTIVE, refreshTokenAfter("accepts/revoke"), "the route may end something else");
            theStarterEndsTheLoginAtAPublicLogout();
        }
    }

    private void theStarterEndsTheLoginAtAPublicLogout() {
        Map<String, String> session = Map.of("sub", "ann", "sid", UUID.randomUUID().toString());
        String old = Node.sign(session);
        fake.client().revoke(old);
        List<String> tokens = List.of(Node.sign(session), sign(), Node.sign(Map.of("sub", "bea")));
        assertEquals("no old token", post("sign-out", old, tokens.get(2)).body());
        assertEquals(List.of(Verdict.REVOKED, Verdict.ACTIVE, Verdict.ACTIVE),
                tokens.stream().map(fake.client()::check).toList(), "its session, a later login and another user");

        Map<String, Object> claims = new HashMap<>(Map.of("sub", "ann"));
        List.of("sid", "jti", "iat", "exp").forEach(name -> claims.put(name, null));
        for (String route : List.of("sign-out", "logoff")) {
            HttpResponse<String> failed = post(route, revoked(), Node.sign(claims));
            assertEquals(400, failed.statusCode(), route + " with a refresh token that the node refuses");
            assertTrue(failed.body().matches("\\{\"detail\":.*}"), failed.body());
        }
    }

    @Test
    void aPathThatCannotMatchIsRefused() {
        for (String path : List.of("auth/refresh", "/auth/**", "/{tenant}/refresh")) {
            var environment = new MockEnvironment().withProperty("revokd.both-tokens", path);
            assertThrows(IllegalArgumentException.class, () -> new RevokdWebFilter().setEnvironment(environment), path);
        }
    }

    private Verdict refreshTokenAfter(String route) {
        String refresh = sign();
        assertEquals(200, browser.status("POST /" + route.replace("/", "/open/"), Ways.HEADER, revoked(),
                "Cookie", "refresh=" + refresh));
        return fake.client().check(refresh);
    }

    private HttpResponse<String> post(String route, String access, String refresh) {
        return browser.exchange("POST /accepts/open/" + route, "", Ways.HEADER, access, "Cookie", "refresh=" + refresh);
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
