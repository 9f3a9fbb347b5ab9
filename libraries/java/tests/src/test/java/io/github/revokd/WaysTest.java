package io.github.revokd;

import static org.junit.jupiter.api.Assertions.assertAll;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNotNull;
import static org.junit.jupiter.api.Assertions.assertThrows;

import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.Map;
import java.util.function.Consumer;
import java.util.function.Function;
import java.util.function.Supplier;
import java.util.function.UnaryOperator;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.boot.WebApplicationType;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.context.ApplicationContextInitializer;
import org.springframework.context.support.GenericApplicationContext;
import org.springframework.security.oauth2.jwt.BadJwtException;
import org.springframework.security.oauth2.jwt.Jwt;
import org.springframework.security.oauth2.server.resource.InvalidBearerTokenException;
import org.springframework.security.oauth2.server.resource.introspection.BadOpaqueTokenException;

/** Each way in which Spring Security verifies a token rejects a revoked one, and each of its logouts revokes. */
@WithFakeRevokd
class WaysTest {
    static final List<String> ROUTES =
            List.of("bean", "decoder", "manager", "resolver", "issuers", "opaque", "generic-filter", "own-filter");

    private static final List<String> BEANS = List.of("decoder", "introspector", "introspector class", "provider",
            "opaque provider", "manager", "lambda", "resolver", "issuers");

    private FakeRevokd fake;
    private Browser browser;

    @ParameterizedTest
    @ValueSource(booleans = {false, true})
    void eachWay(boolean reactive, FakeRevokd node) {
        ApplicationContextInitializer<GenericApplicationContext> beans =
                reactive ? ReactiveWays::register : ServletWays::register;
        try (var app = new SpringApplicationBuilder(reactive ? ReactiveWays.class : ServletWays.class)
                .web(reactive ? WebApplicationType.REACTIVE : WebApplicationType.SERVLET).initializers(beans)
                .run("--server.address=127.0.0.1", "--server.port=0", "--revokd.public-logouts=none")) {
            fake = node;
            browser = new Browser(app.getEnvironment().getProperty("local.server.port", Integer.class));
            Function<String, Function<String, ?>> calls = name -> token -> reactive
                    ? ReactiveWays.call(app.getBean(name), name, token)
                    : ServletWays.call(app.getBean(name), name, token);
            assertAll(
                    () -> each(ROUTES, way -> route(way, Ways.HEADER, token -> token)),
                    () -> each(List.of("bean", "decoder", "manager"), way -> route(way, Ways.HEADER, Ways::encrypt)),
                    () -> each(List.of("Bearer ", "Token ", "DPoP ", "", "bearer:", "Bearer Bearer "),
                            scheme -> route("own-filter", "Authorization", token -> scheme + token)),
                    () -> each(BEANS, name -> bean(name, calls.apply(name))),
                    () -> each(reactive ? List.of() : List.of("introspector record"),
                            name -> bean(name, calls.apply(name))),
                    () -> each(ROUTES, way -> logout(way, "logout", 302)),
                    () -> each(reactive ? List.of() : ROUTES, way -> logout(way, "leave", 200)),
                    () -> rotation(calls.apply("decoder")),
                    this::otherTokens);
        }
    }

    private void route(String way, String header, UnaryOperator<String> form) {
        String token = sign();
        Supplier<Integer> me = () -> browser.status("GET /" + way + "/me", header, form.apply(token));
        assertEquals(200, me.get(), way);
        assertEquals(503, inOutage(me), way);
        fake.client().logout(token);
        assertEquals(401, me.get(), way);
    }

    private void bean(String name, Function<String, ?> verify) {
        String token = sign();
        assertNotNull(verify.apply(token), name);
        fake.client().logout(token);
        Class<? extends Exception> usual = name.equals("decoder") ? BadJwtException.class
                : name.startsWith("introspector") ? BadOpaqueTokenException.class : InvalidBearerTokenException.class;
        assertThrows(usual, () -> verify.apply(token), name);
    }

    private void logout(String way, String path, int status) {
        String token = sign();
        String route = "POST /" + way + "/" + path;
        Supplier<Integer> logout = () -> way.equals("own-filter") ? browser.call(route, token).statusCode()
                : browser.status(route, Ways.HEADER, token);
        assertEquals(503, inOutage(logout), route);
        assertEquals(status, logout.get(), route);
        assertEquals(Verdict.REVOKED, fake.client().check(token), route);
    }

    /** A spent refresh token passes the decoder, so that rotate sees it. */
    private void rotation(Function<String, ?> decoder) {
        String token = sign();
        Supplier<Next> refresh = () -> fake.client().rotate(((Jwt) decoder.apply(token)).getTokenValue());
        fake.useClock(java.time.Clock.fixed(Instant.now(), java.time.ZoneOffset.UTC));
        assertEquals(refresh.get(), refresh.get());
        fake.useClock(java.time.Clock.offset(java.time.Clock.systemUTC(), Duration.ofMinutes(1)));
        assertThrows(RevokdException.Reused.class, refresh::get);
        assertThrows(BadJwtException.class, refresh::get);
    }

    private void otherTokens() {
        for (String opaque : List.of("opaque", "v2.local.opaque", Ways.encrypt(sign()))) {
            assertEquals(200, inOutage(() -> browser.status("GET /opaque/me", Ways.HEADER, opaque)));
        }
        assertEquals(302, inOutage(() -> browser.status("POST /opaque/logout", Ways.HEADER, "opaque")));
        assertEquals(302, inOutage(() -> browser.call("POST /bean/logout", null).statusCode()));
        assertEquals(503, browser.status("GET /resolver/me", Ways.HEADER, Ways.encrypt(sign())), "no claims to check");
        assertEquals(200, browser.status("GET /decoder/me", Ways.HEADER, "mock"));
        String ofProxy = sign();
        String[] both = {Ways.HEADER, sign(), "Authorization", "Bearer " + ofProxy};
        assertEquals(302, browser.status("POST /resolver/logout", both));
        assertEquals(Verdict.ACTIVE, fake.client().check(ofProxy));
        fake.client().logout(ofProxy);
        both[1] = sign();
        assertEquals(200, browser.status("GET /resolver/me", both));
    }

    private int inOutage(Supplier<Integer> request) {
        FakeRevokd.Outage outage = fake.outage();
        try (outage) {
            return request.get();
        }
    }

    private static void each(List<String> rows, Consumer<String> test) {
        assertAll(rows.stream().map(row -> () -> test.accept(row)));
    }

    private static String sign() {
        return Node.sign(Map.of("iss", "https://issuer.example"));
    }
}
