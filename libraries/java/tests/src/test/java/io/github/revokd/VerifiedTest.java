package io.github.revokd;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertAll;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.mockito.ArgumentMatchers.any;
import static org.mockito.Mockito.mock;
import static org.mockito.Mockito.spy;
import static org.mockito.Mockito.times;
import static org.mockito.Mockito.verify;

import com.nimbusds.jose.proc.SecurityContext;
import com.nimbusds.jwt.JWT;
import com.nimbusds.jwt.JWTClaimsSet;
import com.nimbusds.jwt.SignedJWT;
import com.nimbusds.jwt.proc.DefaultJWTProcessor;
import io.github.revokd.spring.RevokdFilter;
import io.github.revokd.spring.RevokdLogoutHandler;
import io.github.revokd.spring.RevokdServerLogoutHandler;
import io.github.revokd.spring.RevokdWebFilter;
import jakarta.servlet.Filter;
import jakarta.servlet.ServletException;
import jakarta.servlet.http.HttpServletRequest;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.MessageDigest;
import java.security.NoSuchAlgorithmException;
import java.time.Duration;
import java.time.Instant;
import java.util.HexFormat;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Executor;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Consumer;
import java.util.function.Predicate;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;
import org.springframework.boot.WebApplicationType;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.context.ApplicationContextInitializer;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.support.GenericApplicationContext;
import org.springframework.mock.http.server.reactive.MockServerHttpRequest;
import org.springframework.mock.web.MockHttpServletRequest;
import org.springframework.mock.web.MockHttpServletResponse;
import org.springframework.mock.web.server.MockServerWebExchange;
import org.springframework.security.authentication.AuthenticationManager;
import org.springframework.security.authentication.ProviderManager;
import org.springframework.security.config.annotation.web.builders.HttpSecurity;
import org.springframework.security.config.web.server.SecurityWebFiltersOrder;
import org.springframework.security.config.web.server.ServerHttpSecurity;
import org.springframework.security.core.context.ReactiveSecurityContextHolder;
import org.springframework.security.core.context.SecurityContextHolder;
import org.springframework.security.oauth2.jwt.JwtDecoder;
import org.springframework.security.oauth2.jwt.JwtValidators;
import org.springframework.security.oauth2.jwt.NimbusJwtDecoder;
import org.springframework.security.oauth2.jwt.NimbusReactiveJwtDecoder;
import org.springframework.security.oauth2.jwt.ReactiveJwtDecoder;
import org.springframework.security.oauth2.jwt.SupplierJwtDecoder;
import org.springframework.security.oauth2.jwt.SupplierReactiveJwtDecoder;
import org.springframework.security.oauth2.server.resource.authentication.BearerTokenAuthenticationToken;
import org.springframework.security.oauth2.server.resource.authentication.JwtAuthenticationProvider;
import org.springframework.security.web.SecurityFilterChain;
import org.springframework.security.web.authentication.AuthenticationFilter;
import org.springframework.security.web.authentication.UsernamePasswordAuthenticationFilter;
import org.springframework.security.web.server.SecurityWebFilterChain;
import org.springframework.security.web.server.WebFilterExchange;
import org.springframework.security.web.server.util.matcher.ServerWebExchangeMatchers;
import org.springframework.util.function.ThrowingSupplier;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RestController;
import org.springframework.web.server.WebFilter;
import reactor.core.publisher.Mono;

/** The client and the starter's logouts beside a node that has no key, a former one, or the application's. */
class VerifiedTest {
    private static final String ISSUER = "https://issuer.example";
    /** The first has a decoder as Spring Boot makes it for an issuer's URL. The last three verify no signature. */
    private static final List<String> WAYS =
            List.of("supplied", "inferred", "stated", "picky", "own", "gateway", "parses", "introspects", "accepts");
    /** The verifier of an application with its own filter, and one that leaves all tokens to the decoder. */
    private static final Map<String, Predicate<String>> VERIFIERS =
            Map.of("own", token -> decoder().decode(token) != null, "picky", token -> false);

    /** What the resolver of the route /resolves does with its request. */
    private static volatile Consumer<HttpServletRequest> onResolve;

    private Revokd revokd;
    private Browser browser;
    private boolean hasKey;
    private boolean keyless;

    @EnableAutoConfiguration
    @RestController
    static class Servlet {
        @PostMapping("/*/leave")
        void leave(HttpServletRequest request) throws ServletException {
            request.logout();
        }

        static void register(GenericApplicationContext app) {
            app.registerBean(JwtDecoder.class, () -> new SupplierJwtDecoder(VerifiedTest::decoder));
            WAYS.forEach(way -> app.registerBean(way, SecurityFilterChain.class,
                    ThrowingSupplier.of(() -> chain(way, app.getBean(HttpSecurity.class), app.getBean(Revokd.class)))));
            app.registerBean("resolves", SecurityFilterChain.class, ThrowingSupplier.of(
                    () -> chain("resolves", app.getBean(HttpSecurity.class), app.getBean(Revokd.class))));
        }

        static SecurityFilterChain chain(String way, HttpSecurity http, Revokd revokd) throws Exception {
            var handler = new RevokdLogoutHandler(revokd).header("Authorization").refreshCookie("refresh");
            http.securityMatcher("/" + way + "/*").csrf(csrf -> csrf.disable())
                    .logout(logout -> logout.logoutUrl("/" + way + "/logout"));
            if (List.of("stated", "picky", "own").contains(way)) {
                Stream.ofNullable(VERIFIERS.get(way)).forEach(handler::verifiedBy);
                http.logout(all -> all.addLogoutHandler(handler));
            }
            if (way.equals("gateway")) { // The resource server takes the gateway's token, and this filter the user's.
                AuthenticationManager users = sent -> Ways.user(null);
                http.addFilterBefore(new AuthenticationFilter(users,
                        request -> new BearerTokenAuthenticationToken(request.getHeader(Ways.HEADER))),
                        UsernamePasswordAuthenticationFilter.class);
            }
            Filter own = (request, response, chain) -> {
                String token = bearer(((HttpServletRequest) request).getHeader("Authorization"));
                if (RevokdFilter.accepts(revokd, token)) {
                    SecurityContextHolder.getContext().setAuthentication(Ways.user(token));
                }
                chain.doFilter(request, response);
            };
            JwtDecoder parses = new NimbusJwtDecoder(new DefaultJWTProcessor<>() {
                @Override
                public JWTClaimsSet process(SignedJWT jwt, SecurityContext context) {
                    return claims(jwt);
                }
            });
            switch (way) {
                case "own", "accepts" -> http.addFilterBefore(own, UsernamePasswordAuthenticationFilter.class);
                case "introspects" -> http.oauth2ResourceServer(
                        server -> server.opaqueToken(opaque -> opaque.introspector(any -> Ways.introspect("opaque"))));
                case "supplied" -> http.oauth2ResourceServer(server -> server.jwt(jwt -> { }));
                case "resolves" -> http.oauth2ResourceServer(server -> server.authenticationManagerResolver(request -> {
                    onResolve.accept(request);
                    return new ProviderManager(new JwtAuthenticationProvider(decoder()));
                }));
                default -> http.oauth2ResourceServer(
                        server -> server.jwt(jwt -> jwt.decoder(way.equals("parses") ? parses : decoder())));
            }
            return http.build();
        }
    }

    @EnableAutoConfiguration
    static class Reactive {
        static void register(GenericApplicationContext app) {
            app.registerBean(ReactiveJwtDecoder.class, () -> new SupplierReactiveJwtDecoder(Reactive::decoder));
            WAYS.forEach(way -> app.registerBean(way, SecurityWebFilterChain.class,
                    () -> chain(way, app.getBean(ServerHttpSecurity.class), app.getBean(Revokd.class))));
        }

        static SecurityWebFilterChain chain(String way, ServerHttpSecurity http, Revokd revokd) {
            var handler = new RevokdServerLogoutHandler(revokd).header("Authorization").refreshCookie("refresh");
            http.securityMatcher(ServerWebExchangeMatchers.pathMatchers("/" + way + "/*")).csrf(csrf -> csrf.disable())
                    .logout(logout -> logout.logoutUrl("/" + way + "/logout"));
            if (List.of("stated", "picky", "own").contains(way)) {
                Stream.ofNullable(VERIFIERS.get(way)).forEach(handler::verifiedBy);
                http.logout(all -> all.logoutHandler(handler));
            }
            WebFilter own = (exchange, chain) -> {
                String token = bearer(exchange.getRequest().getHeaders().getFirst("Authorization"));
                var user = ReactiveSecurityContextHolder.withAuthentication(Ways.user(token));
                return RevokdWebFilter.accepts(revokd, token)
                        .flatMap(active -> active ? chain.filter(exchange).contextWrite(user) : chain.filter(exchange));
            };
            ReactiveJwtDecoder parses = new NimbusReactiveJwtDecoder(jwt -> Mono.just(claims(jwt)));
            switch (way) {
                case "own", "accepts" -> http.addFilterAt(own, SecurityWebFiltersOrder.AUTHENTICATION);
                case "introspects" -> http.oauth2ResourceServer(server -> server
                        .opaqueToken(opaque -> opaque.introspector(any -> Mono.just(Ways.introspect("opaque")))));
                case "supplied" -> http.oauth2ResourceServer(server -> server.jwt(jwt -> { }));
                default -> http.oauth2ResourceServer(
                        server -> server.jwt(jwt -> jwt.jwtDecoder(way.equals("parses") ? parses : decoder())));
            }
            return http.build();
        }

        static ReactiveJwtDecoder decoder() {
            NimbusReactiveJwtDecoder decoder = NimbusReactiveJwtDecoder.withSecretKey(Node.KEY).build();
            decoder.setJwtValidator(JwtValidators.createDefaultWithIssuer(ISSUER));
            return decoder;
        }
    }

    @Test
    void besideEachNode(@TempDir Path directory) throws IOException {
        Files.writeString(directory.resolve("former.txt"), Node.SECRET.replace('a', 'b'));
        Files.writeString(directory.resolve("secret.txt"), Node.SECRET);
        int port = Program.freePort();
        try (var servlet = start(false, port); var reactive = start(true, port)) {
            for (String flag : List.of("--no-issuer", "--jwt-secret-file=former.txt", "--jwt-secret-file=secret.txt")) {
                try (Node node = Node.with(directory, port, flag); Revokd client = node.client().build()) {
                    node.start();
                    revokd = client;
                    hasKey = flag.endsWith("secret.txt");
                    keyless = flag.equals("--no-issuer");
                    assertAll(flag, this::theClient, () -> theStarter(servlet, true), this::theResolver,
                            () -> theStarter(reactive, false));
                }
            }
        }
    }

    @Test
    void aCredentialForOneTenant(@TempDir Path directory) throws IOException, NoSuchAlgorithmException {
        String credential = "a-credential-for-the-tenant-acme-of-this-test";
        byte[] hash = MessageDigest.getInstance("SHA-256").digest(credential.getBytes(UTF_8));
        Files.writeString(directory.resolve("secret.txt"), Node.SECRET);
        Files.writeString(directory.resolve("credentials.json"), Json.write(Map.of("tokens", List.of(Map.of(
                "name", "acme", "sha256", HexFormat.of().formatHex(hash), "role", "subscriber,writer",
                "grants", List.of(Map.of("iss", ISSUER, "tenant_id", "acme")),
                "expires", Instant.now().plusSeconds(86_400).toString())))));
        int port = Program.freePort();
        String address = "127.0.0.1:" + port;
        List<String> command = List.of(System.getenv("REVOKD_BIN"), "agent", "--data-dir", "data", "--api-addr",
                address, "--jwt-secret-file", "secret.txt", "--credentials", "credentials.json");
        try (Program node = new Program(directory, port, command, Map.of()); Revokd client = Revokd.builder()
                .url("http://" + credential + "@" + address).timeout(Duration.ofSeconds(60)).build()) {
            node.start();
            client.ready(Duration.ofSeconds(60));
            String own = Node.sign(Map.of("iss", ISSUER, "tenant_id", "acme"));
            String foreign = Node.sign(Map.of("iss", ISSUER, "tenant_id", "other"));
            client.verified(own).rotate();
            client.verified(own).logout();
            assertThrows(RevokdException.Refused.class, client.verified(foreign)::logout);
            assertEquals(List.of(Verdict.REVOKED, Verdict.ACTIVE), List.of(client.check(own), client.check(foreign)));
        }
    }

    /** The issuer of the keys may be silent. */
    @Test
    void aLogoutThatTheNodeAcceptsRunsNoVerifier() {
        AtomicInteger calls = new AtomicInteger();
        try (FakeRevokd fake = FakeRevokd.start()) {
            String token = sign();
            var request = new MockHttpServletRequest();
            request.addHeader("Authorization", token);
            new RevokdLogoutHandler(fake.client()).header("Authorization")
                    .verifiedBy(any -> calls.incrementAndGet() > 0)
                    .logout(request, new MockHttpServletResponse(), null);
            assertEquals(Verdict.REVOKED, fake.client().check(token));
            assertEquals(0, calls.get());
        }
    }

    @Test
    void aMockSeesThePlainLogout() {
        Revokd client = mock(Revokd.class);
        ApplicationContextInitializer<GenericApplicationContext> beans = app -> {
            app.registerBean(Revokd.class, () -> client);
            Servlet.register(app);
        };
        try (var app = new SpringApplicationBuilder(Servlet.class).initializers(beans).web(WebApplicationType.SERVLET)
                .run("--server.address=127.0.0.1", "--server.port=0", "--revokd.public-logouts=none")) {
            browser = new Browser(app.getEnvironment().getProperty("local.server.port", Integer.class));
            String token = sign();
            assertEquals(302, logOut("inferred/logout", token, ""));
            verify(client).logout(token);
        }
    }

    /** The node audits each refusal, so even a handler's first logout causes none. */
    @Test
    void aHandlerLearnsThatTheNodeHasNoKey(@TempDir Path directory) throws IOException {
        try (Node node = Node.with(directory, Program.freePort(), "--no-issuer");
                Revokd client = node.client().build()) {
            node.start();
            revokd = client;
            Executor later = CompletableFuture.delayedExecutor(200, TimeUnit.MILLISECONDS);
            Predicate<String> slow = any -> CompletableFuture.supplyAsync(() -> true, later).join();
            Revokd counted = spy(client);
            var onServlets = new RevokdLogoutHandler(counted).header("Authorization").verifiedBy(slow);
            var onWebFlux = new RevokdServerLogoutHandler(counted).header("Authorization").verifiedBy(slow);

            for (int writes : List.of(2, 4)) {
                String blocking = sign();
                var request = new MockHttpServletRequest();
                request.addHeader("Authorization", blocking);
                onServlets.logout(request, new MockHttpServletResponse(), null);

                String reactive = sign();
                var sent = MockServerHttpRequest.post("/").header("Authorization", reactive);
                onWebFlux.logout(new WebFilterExchange(MockServerWebExchange.from(sent), any -> Mono.empty()), null)
                        .block();
                assertEquals(List.of(Verdict.REVOKED, Verdict.REVOKED), verdicts(blocking, reactive));
                verify(counted, times(writes)).write(any());
            }
        }
    }

    private void theClient() {
        String token = sign();
        revokd.verified(token).allowNow();
        assertEquals(revokd.verified(token).rotate(), revokd.verified(token).rotateAsync().join());
        revokd.verified(token).logout();
        assertEquals(Verdict.REVOKED, revokd.verified(token).checkNowAsync().join());
        if (hasKey) {
            return;
        }

        String access = sign();
        String refresh = sign();
        assertThrows(RevokdException.Refused.class, () -> revokd.logout(access), "a statement is for one call");
        assertThrows(RevokdException.Refused.class, () -> revokd.write(Write.logout(access, refresh).verified(access)));
        assertEquals(List.of(Verdict.REVOKED, Verdict.ACTIVE), verdicts(access, refresh));

        Map<String, String> user = Map.of("sub", "ann" + Clock.steady());
        String here = Node.sign(user);
        String there = Node.sign(user);
        revokd.verified(here).logoutOtherDevices();
        assertEquals(List.of(Verdict.ACTIVE, Verdict.REVOKED), verdicts(here, there));
        revokd.verified(here).logoutEverywhere();
        assertEquals(List.of(Verdict.REVOKED), verdicts(here));

        String kept = Node.sign(Map.of("sub", "bob" + user.get("sub")));
        revokd.write(Write.revoke(Who.user("bob" + user.get("sub"))).verified(kept).keep(kept));
        assertEquals(List.of(Verdict.ACTIVE), verdicts(kept));
    }

    private void theStarter(ConfigurableApplicationContext app, boolean servlet) {
        browser = new Browser(app.getEnvironment().getProperty("local.server.port", Integer.class));
        for (String route : servlet ? List.of("logout", "leave") : List.of("logout")) {
            for (String way : List.of("supplied", "inferred")) {
                String token = sign();
                boolean works = hasKey || keyless; // To a node with another key, it may be a gateway's token.
                int success = route.equals("leave") ? 200 : 302;
                assertEquals(works ? success : 400, logOut(way + "/" + route, token, ""), way + route);
                assertEquals(List.of(works ? Verdict.REVOKED : Verdict.ACTIVE), verdicts(token), way + route);

                token = sign();
                assertEquals(hasKey ? success : 400, logOut(way + "/" + route, token, sign()), "beside another JWT");
                assertEquals(List.of(hasKey ? Verdict.REVOKED : Verdict.ACTIVE), verdicts(token), way + route);
            }
            for (String way : WAYS.stream().filter(one -> !one.equals("gateway")).toList()) {
                String victim = sign();
                logOut(way + "/" + route, Node.forge(victim), Node.forge(victim));
                assertEquals(List.of(Verdict.ACTIVE), verdicts(victim), "a forged token at " + way + "/" + route);
            }
        }
        bothTokens("own/logout");
        List.of("stated/logout", "picky/logout").forEach(hasKey || keyless ? this::bothTokens : this::foreignTokens);
        if (servlet) {
            assertEquals(hasKey || keyless ? 302 : 400, logOut("inferred/logout", expired(ISSUER), ""), "expired");
        }
        if (servlet && !hasKey) {
            String shared = sign();
            browser.status("POST /gateway/logout", "Authorization", "Bearer " + shared, Ways.HEADER, sign());
            assertEquals(List.of(Verdict.ACTIVE), verdicts(shared), "a gateway's token beside the login");
        }
    }

    /** A resolver may ask a silent issuer. The container gives the request's object to another user meanwhile. */
    private void theResolver() {
        AtomicInteger calls = new AtomicInteger();
        onResolve = request -> calls.addAndGet(request.getHeaders("Authorization").hasMoreElements() ? 1 : 0);
        assertEquals(hasKey || keyless ? 302 : 400, logOut("resolves/logout", sign(), ""));
        assertEquals(keyless ? 1 : 0, calls.get());
        if (!keyless) {
            return;
        }

        var answered = new CompletableFuture<Boolean>().completeOnTimeout(false, 30, TimeUnit.SECONDS);
        var kept = new CompletableFuture<HttpServletRequest>();
        onResolve = request -> {
            kept.complete(request);
            answered.join();
        };
        assertEquals(400, logOut("resolves/logout", sign(), ""));
        answered.complete(true);
        assertEquals("the logout has ended",
                assertThrows(IllegalStateException.class, () -> kept.join().getHeader("Authorization")).getMessage());
    }

    private void bothTokens(String route) {
        String access = sign();
        String refresh = sign();
        assertEquals(302, logOut(route, access, refresh), route);
        assertEquals(List.of(Verdict.REVOKED, Verdict.REVOKED), verdicts(access, refresh), route);
        assertEquals(302, logOut(route, sign(), refresh), route + " with a revoked refresh token");
        assertEquals(302, logOut(route, sign(), expired(ISSUER)), route + " with an expired refresh token");
        assertEquals(hasKey ? 302 : 400, logOut(route, sign(), expired("https://other.example")), route);

        access = sign();
        refresh = sign();
        assertEquals(400, logOut(route, access, Node.forge(refresh)), route + " with a forged refresh token");
        assertEquals(List.of(Verdict.REVOKED, Verdict.ACTIVE), verdicts(access, refresh), route);
    }

    /** The node cannot tell a former key from a partner's. Only verifiedBy overrules it. */
    private void foreignTokens(String route) {
        String access = sign();
        String refresh = sign();
        assertEquals(400, logOut(route, access, refresh), route);
        assertEquals(List.of(Verdict.ACTIVE, Verdict.ACTIVE), verdicts(access, refresh), route);
    }

    private int logOut(String route, String access, String refresh) {
        return browser.status("POST /" + route, "Authorization", "Bearer " + access, "Cookie", "refresh=" + refresh);
    }

    private List<Verdict> verdicts(String... tokens) {
        return Stream.of(tokens).map(token -> revokd.verified(token).checkNow()).toList();
    }

    private static ConfigurableApplicationContext start(boolean reactive, int node) {
        ApplicationContextInitializer<GenericApplicationContext> beans =
                reactive ? Reactive::register : Servlet::register;
        return new SpringApplicationBuilder(reactive ? Reactive.class : Servlet.class).initializers(beans)
                .web(reactive ? WebApplicationType.REACTIVE : WebApplicationType.SERVLET)
                .run("--server.address=127.0.0.1", "--server.port=0", "--revokd.url=http://127.0.0.1:" + node,
                        "--revokd.timeout=60", "--revokd.follow=false", "--revokd.public-logouts=none");
    }

    private static JwtDecoder decoder() {
        NimbusJwtDecoder decoder = NimbusJwtDecoder.withSecretKey(Node.KEY).build();
        decoder.setJwtValidator(JwtValidators.createDefaultWithIssuer(ISSUER));
        return decoder;
    }

    private static JWTClaimsSet claims(JWT jwt) {
        return ThrowingSupplier.of(jwt::getJWTClaimsSet).get();
    }

    private static String bearer(String header) {
        return header.replace("Bearer ", "");
    }

    private static String sign() {
        return Node.sign(Map.of("iss", ISSUER));
    }

    private static String expired(String issuer) {
        Instant end = Instant.now().minusSeconds(600);
        return Node.sign(Map.of("iss", issuer, "iat", end.minusSeconds(600), "exp", end));
    }
}
