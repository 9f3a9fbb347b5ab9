package io.github.revokd;

import static org.junit.jupiter.api.Assertions.assertAll;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import jakarta.servlet.Filter;
import jakarta.servlet.http.HttpServletRequest;
import java.net.http.HttpResponse;
import java.time.Instant;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.stream.Stream;
import org.junit.jupiter.api.function.Executable;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.boot.WebApplicationType;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.boot.web.servlet.FilterRegistrationBean;
import org.springframework.context.ApplicationContextInitializer;
import org.springframework.context.annotation.Bean;
import org.springframework.context.support.GenericApplicationContext;
import org.springframework.security.core.context.SecurityContextHolder;
import org.springframework.security.core.context.SecurityContextImpl;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.RequestParam;
import org.springframework.web.bind.annotation.RestController;

/** With no setting and no handler, a logout ends the whole login or fails, and spares the tokens of others. */
@WithFakeRevokd
class DefaultsTest {
    private static final Verdict ACTIVE = Verdict.ACTIVE;
    private static final Verdict REVOKED = Verdict.REVOKED;

    private FakeRevokd fake;
    private Browser browser;

    @RestController
    static class Additions {
        @GetMapping("/*/invite")
        void invite(@RequestParam String token) { }

        @Bean
        FilterRegistrationBean<Filter> ordered() {
            return at(1, outside("ordered"));
        }

        /** Spring Boot puts it behind Spring Security, and behind every filter that has an order. */
        @Bean
        Filter late() {
            return outside("late");
        }

        /** Answers by itself, as a filter for downloads does. */
        @Bean
        Filter files() {
            return (request, response, chain) -> {
                if (request.getParameter("file") == null) {
                    chain.doFilter(request, response);
                }
            };
        }

        /** Stands for the user of an HTTP session, who is there before the filters of a chain. */
        @Bean
        FilterRegistrationBean<Filter> session() {
            return at(-101, (request, response, chain) -> {
                if (request.getParameter("session") != null) {
                    ((HttpServletRequest) request).getSession()
                            .setAttribute("SPRING_SECURITY_CONTEXT", new SecurityContextImpl(Ways.user(null)));
                }
                chain.doFilter(request, response);
            });
        }

        private static FilterRegistrationBean<Filter> at(int order, Filter filter) {
            var registration = new FilterRegistrationBean<>(filter);
            registration.setOrder(order);
            return registration;
        }

        private static Filter outside(String parameter) {
            return (any, response, chain) -> {
                HttpServletRequest request = (HttpServletRequest) any;
                if (request.getParameter(parameter) != null && request.getHeader("Authorization") != null) {
                    SecurityContextHolder.getContext().setAuthentication(Ways.user(null));
                }
                chain.doFilter(request, response);
            };
        }
    }

    @ParameterizedTest
    @ValueSource(booleans = {false, true})
    void eachWay(boolean reactive, FakeRevokd node) {
        ApplicationContextInitializer<GenericApplicationContext> beans =
                reactive ? ReactiveWays::register : ServletWays::register;
        try (var app = new SpringApplicationBuilder(Additions.class, reactive ? ReactiveWays.class : ServletWays.class)
                .web(reactive ? WebApplicationType.REACTIVE : WebApplicationType.SERVLET).initializers(beans)
                .run("--server.address=127.0.0.1", "--server.port=0", "--revokd.public-logouts=none")) {
            fake = node;
            browser = new Browser(app.getEnvironment().getProperty("local.server.port", Integer.class));
            List<Executable> tests = new ArrayList<>();
            for (String way : List.of("decoder", "accepts", "credentials", "unnamed")) {
                String logout = "POST /" + way + "/logout";
                if (!reactive || !way.equals("unnamed")) {
                    tests.add(() -> endsTheUsersOtherTokens(logout, 302));
                }
                tests.add(() -> endsALoginWithoutAGoodAccessToken(logout, !way.equals("decoder")));
                tests.add(() -> anExpiredTokenDoesNotChooseTheUser(logout));
                tests.add(() -> keepsTheCookiesInAnOutage(logout));
                if (!reactive && !way.equals("unnamed")) {
                    tests.add(() -> endsTheUsersOtherTokens("POST /" + way + "/leave", 200));
                }
            }
            tests.add(() -> failsIfItCannotTellTheLogin(reactive ? "POST /unnamed/logout" : "POST /unnamed/leave"));
            tests.add(this::failsIfTheNodeRefusesTheRefreshToken);
            tests.add(this::aForgedTokenDoesNotChooseTheUser);
            tests.add(this::anExpiredTokenBesideALoginChangesNothing);
            if (!reactive) {
                tests.add(this::filtersOutsideTheChainsAreChecked);
                tests.add(this::anExpiredTokenDoesNotEndAnHttpSession);
                tests.add(this::anHttpSessionIsApartFromTheJwts);
                tests.add(this::aPublicLogoutFailsInAnOutage);
            }
            assertAll(tests);
        }
    }

    private void endsTheUsersOtherTokens(String route, int status) {
        List<String> tokens = List.of(sign("ann"), sign("ann"), sign("ann"), sign("gateway"), sign("bea"));
        assertEquals(status, browser.status(route, Ways.HEADER, tokens.get(0), "X-Renew", tokens.get(1),
                "Authorization", "Bearer " + tokens.get(3),
                "Cookie", "rt=" + tokens.get(2) + "; admin_refresh=" + tokens.get(4)), route);
        assertVerdicts(route, tokens, REVOKED, REVOKED, REVOKED, ACTIVE, ACTIVE);
    }

    /** A resource server rejects an expired token before the logout. */
    private void endsALoginWithoutAGoodAccessToken(String route, boolean takesExpired) {
        List<String> tokens = List.of(sign("ann"), sign("gateway"));
        assertEquals(302, browser.status(route, "X-Refresh-Token", tokens.get(0), "X-Gateway", tokens.get(1)), route);
        assertVerdicts(route + " without an access token", tokens, REVOKED, ACTIVE);

        if (takesExpired) {
            assertEquals(302, browser.status(route, Ways.HEADER, expired(route)), route);
            assertVerdicts(route + " with an expired token", List.of(Node.sign(Map.of("sid", route))), REVOKED);
        }
    }

    private void anExpiredTokenDoesNotChooseTheUser(String route) {
        List<String> tokens = List.of(sign("bea"), Node.sign(Map.of("sid", "other " + route)));
        assertEquals(302, browser.status(route, "X-Refresh-Token", tokens.get(0), "X-Other", expired("other " + route),
                "Cookie", "chat=" + expired(null)), route);
        assertVerdicts(route + " beside an expired token of somebody else", tokens, REVOKED, ACTIVE);
    }

    private void keepsTheCookiesInAnOutage(String route) {
        HttpResponse<String> good = browser.exchange(route, "", "Cookie", "refresh=" + sign("ann"));
        assertEquals(1, good.headers().allValues("Set-Cookie").size(), route + " deletes the cookie");
        FakeRevokd.Outage outage = fake.outage();
        try (outage) {
            HttpResponse<String> failed = browser.exchange(route, "", "Cookie", "refresh=" + sign("ann"));
            assertEquals(503, failed.statusCode(), route + " in an outage");
            assertEquals(List.of(), failed.headers().allValues("Set-Cookie"), route + ": a retry needs the cookie");
        }
    }

    /** The filter names no token, and its user has the name ann. */
    private void failsIfItCannotTellTheLogin(String route) {
        List<String> tokens = List.of(sign("7"), sign("gateway"));
        assertEquals(500, browser.status(route, Ways.HEADER, tokens.get(0), "Cookie", "access=" + tokens.get(0),
                "Authorization", "Bearer " + tokens.get(1)), route);
        assertVerdicts(route, tokens, ACTIVE, ACTIVE);

        String login = sign("7");
        assertEquals(500, browser.status(route, Ways.HEADER, login, "Authorization", "Bearer " + login,
                "Cookie", "newsletter=" + sign("ann")), route + " beside a cookie with the user's name");

        tokens = List.of(sign("ann"), sign("visitor"));
        assertTrue(browser.status(route, Ways.HEADER, tokens.get(0), "Authorization", "Bearer " + tokens.get(0),
                "Cookie", "chat=" + tokens.get(1)) < 400, route + " if Authorization has the user's name");
        assertVerdicts(route, tokens, REVOKED, ACTIVE);
    }

    private void failsIfTheNodeRefusesTheRefreshToken() {
        String route = "POST /decoder/logout";
        String refused = Node.sign(without("sid", "jti", "iat", "exp")); // Nothing tells it from a later token.
        List<String> logins = List.of(sign("ann"), sign("ann"));
        assertEquals(400, browser.status(route, Ways.HEADER, logins.get(0), "Cookie", "rt=" + refused));

        String unreadable = refused.replaceFirst("\\..*\\.", ".AAAA.");
        assertEquals(302, browser.status(route, Ways.HEADER, logins.get(1), "Cookie", "chat=" + unreadable));
        assertVerdicts("beside a refused token", logins, REVOKED, REVOKED);
    }

    /** Anybody can send an expired token, or one that the node refuses, with the sub of a gateway. */
    private void aForgedTokenDoesNotChooseTheUser() {
        String gateway = sign("gateway");
        Map<String, Object> claims = without("sid", "jti", "iat", "exp");
        claims.put("sub", "gateway");
        String refused = Node.forge(Node.sign(claims));
        claims.put("exp", Instant.now().minusSeconds(3600));
        for (String way : List.of("decoder", "accepts")) {
            browser.status("POST /" + way + "/logout", Ways.HEADER, refused, "X-Gateway", gateway);
            browser.status("POST /" + way + "/logout", "Cookie", "refresh=" + Node.sign(claims), "X-Gateway", gateway);
        }
        assertVerdicts("the gateway's token", List.of(gateway), ACTIVE);

        List<String> namesakes = Stream.of("app", "gateway").map(iss -> Node.sign(Map.of("sub", "a", "iss", iss)))
                .toList();
        browser.status("POST /decoder/logout", Ways.HEADER, namesakes.get(0), "X-Gateway", namesakes.get(1));
        assertVerdicts("the same sub at two issuers", namesakes, REVOKED, ACTIVE);
    }

    private void anExpiredTokenBesideALoginChangesNothing() {
        assertEquals(200, browser.status("GET /unnamed/invite?token=" + expired(null), Ways.HEADER, sign("ann")));
    }

    private void filtersOutsideTheChainsAreChecked() {
        String token = sign("ann");
        assertEquals(400, browser.exchange("POST /accepts/open?late", "a", "Authorization", token).statusCode());
        assertEquals(200, browser.status("GET /accepts/open?ordered&file", "Authorization", token));
        fake.client().logout(token);
        assertEquals(401, browser.exchange("POST /accepts/open?late", "a", "Authorization", token).statusCode());
        assertEquals(401, browser.status("GET /accepts/open?ordered&file", "Authorization", token));
    }

    private void anExpiredTokenDoesNotEndAnHttpSession() {
        assertEquals(200, browser.status("GET /decoder/me?session", "Authorization", "Bearer " + expired(null)));
    }

    private void anHttpSessionIsApartFromTheJwts() {
        String refresh = sign("bea");
        assertEquals(302, browser.status("POST /decoder/logout?session", "Cookie", "refresh_token=" + refresh));
        assertEquals(200, browser.status("POST /decoder/leave?session", "Cookie", "refresh_token=" + refresh));
        assertVerdicts("another login's refresh token", List.of(refresh), ACTIVE);

        String refused = Node.sign(without("sid", "jti", "iat", "exp"));
        assertEquals(302, browser.status("POST /accepts/logout?session", "Cookie", "refresh_token=" + refused));
    }

    /** The path does not tell that this is a logout. */
    private void aPublicLogoutFailsInAnOutage() {
        FakeRevokd.Outage outage = fake.outage();
        try (outage) {
            assertEquals(503, browser.status("POST /accepts/leave/open", Ways.HEADER, sign("ann")));
        }
    }

    private void assertVerdicts(String call, List<String> tokens, Verdict... verdicts) {
        assertEquals(List.of(verdicts), tokens.stream().map(fake.client()::check).toList(), call);
    }

    private static String sign(String user) {
        return Node.sign(Map.of("sub", user));
    }

    private static String expired(String session) {
        Map<String, Object> claims = without();
        claims.put("sid", session);
        claims.put("iat", Instant.now().minusSeconds(7200));
        claims.put("exp", Instant.now().minusSeconds(3600));
        return Node.sign(claims);
    }

    private static Map<String, Object> without(String... names) {
        Map<String, Object> claims = new HashMap<>(Map.of("sub", "ann"));
        Stream.of(names).forEach(name -> claims.put(name, null));
        return claims;
    }
}
