package io.github.revokd;

import static org.junit.jupiter.api.Assertions.assertAll;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTimeoutPreemptively;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.revokd.spring.RevokdAutoConfiguration;
import io.github.revokd.spring.RevokdFilter;
import io.github.revokd.spring.RevokdJwtDecoder;
import io.github.revokd.spring.RevokdLogoutHandler;
import io.github.revokd.spring.RevokdReactiveJwtDecoder;
import io.github.revokd.spring.RevokdServerLogoutHandler;
import io.github.revokd.spring.RevokdWebFilter;
import jakarta.servlet.Filter;
import jakarta.servlet.ServletException;
import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpServletResponse;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.ThreadPoolExecutor;
import java.util.function.Consumer;
import java.util.logging.Logger;
import java.util.stream.IntStream;
import java.util.stream.Stream;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.function.Executable;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.springframework.boot.WebApplicationType;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.context.ApplicationContextInitializer;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.support.GenericApplicationContext;
import org.springframework.mock.web.MockHttpServletRequest;
import org.springframework.mock.web.MockHttpServletResponse;
import org.springframework.security.authentication.AuthenticationManager;
import org.springframework.security.authentication.ProviderManager;
import org.springframework.security.authentication.UsernamePasswordAuthenticationToken;
import org.springframework.security.config.annotation.web.builders.HttpSecurity;
import org.springframework.security.config.web.server.SecurityWebFiltersOrder;
import org.springframework.security.config.web.server.ServerHttpSecurity;
import org.springframework.security.core.context.ReactiveSecurityContextHolder;
import org.springframework.security.oauth2.core.DelegatingOAuth2TokenValidator;
import org.springframework.security.oauth2.core.OAuth2TokenValidator;
import org.springframework.security.oauth2.jwt.Jwt;
import org.springframework.security.oauth2.jwt.JwtClaimValidator;
import org.springframework.security.oauth2.jwt.JwtDecoder;
import org.springframework.security.oauth2.jwt.JwtTimestampValidator;
import org.springframework.security.oauth2.jwt.NimbusJwtDecoder;
import org.springframework.security.oauth2.jwt.NimbusReactiveJwtDecoder;
import org.springframework.security.oauth2.jwt.ReactiveJwtDecoder;
import org.springframework.security.oauth2.server.resource.authentication.BearerTokenAuthenticationToken;
import org.springframework.security.oauth2.server.resource.authentication.JwtAuthenticationProvider;
import org.springframework.security.oauth2.server.resource.authentication.JwtReactiveAuthenticationManager;
import org.springframework.security.web.SecurityFilterChain;
import org.springframework.security.web.authentication.AuthenticationFilter;
import org.springframework.security.web.authentication.UsernamePasswordAuthenticationFilter;
import org.springframework.security.web.server.SecurityWebFilterChain;
import org.springframework.security.web.server.WebFilterExchange;
import org.springframework.security.web.server.authentication.AuthenticationWebFilter;
import org.springframework.security.web.server.util.matcher.ServerWebExchangeMatchers;
import org.springframework.util.function.ThrowingSupplier;
import org.springframework.web.bind.annotation.PathVariable;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RestController;
import org.springframework.web.server.ServerWebExchange;
import org.springframework.web.server.WebFilterChain;
import reactor.core.publisher.Mono;

/**
 * A logout that works beside a node with a key works without one, or its error names the line to add. The double
 * answers as the node without a key does. Each way is a filter chain below the path of its name.
 */
class NoKeyTest {
    /** The chain's decoder is the primary bean, one in the DSL, a resolver's, or that of an authentication filter. */
    private static final List<String> FOUND = List.of("bean", "dsl", "resolver", "filter");
    /** The chain has an own filter, a decoder only for another path, or one only for access tokens. */
    private static final List<String> HIDDEN = List.of("own", "elsewhere", "picky");
    /** The handlers of these have verifiedBy. */
    private static final List<String> ADVISED = HIDDEN.stream().map(way -> way + "-advised").toList();
    private static final List<String> WAYS =
            Stream.of(FOUND, HIDDEN, ADVISED, List.of("inferred", "gateway")).flatMap(List::stream).toList();
    private static final String ADVICE = ".verifiedBy(token -> ...)";

    private final List<String> log = new CopyOnWriteArrayList<>();
    private final Logger logger = Logger.getLogger("revokd");
    private Revokd revokd;
    private Browser browser;
    private boolean reactive;

    @EnableAutoConfiguration
    @RestController
    static class Servlet {
        private final Revokd revokd;

        Servlet(Revokd revokd) {
            this.revokd = revokd;
        }

        @PostMapping("/{way}/controller")
        void logout(@PathVariable("way") String way, HttpServletRequest request, HttpServletResponse response) {
            handler(way, revokd).logout(request, response, null);
        }

        @PostMapping("/*/request")
        void logout(HttpServletRequest request) throws ServletException {
            request.logout();
        }

        static void register(GenericApplicationContext app) {
            app.registerBean("tokens", JwtDecoder.class,
                    () -> new RevokdJwtDecoder(app.getBean(Revokd.class), decoder("access", "refresh")),
                    bean -> bean.setPrimary(true));
            app.registerBean("jwtDecoder", JwtDecoder.class, () -> decoder("partner"));
            WAYS.forEach(way -> app.registerBean(way, SecurityFilterChain.class,
                    ThrowingSupplier.of(() -> chain(way, app.getBean(HttpSecurity.class), app.getBean(Revokd.class)))));
        }

        static RevokdLogoutHandler handler(String way, Revokd revokd) {
            var handler = new RevokdLogoutHandler(revokd).header("Authorization").refreshCookie("refresh");
            JwtDecoder decoder = decoder("access", "refresh");
            return way.endsWith("-advised") ? handler.verifiedBy(token -> decoder.decode(token) != null) : handler;
        }

        static SecurityFilterChain chain(String way, HttpSecurity http, Revokd revokd) throws Exception {
            http.securityMatcher("/" + way + "/*").csrf(csrf -> csrf.disable())
                    .logout(logout -> logout.logoutUrl("/" + way + "/logout"));
            if (!way.equals("inferred") && !way.equals("gateway")) {
                http.logout(logout -> logout.addLogoutHandler(handler(way, revokd)));
            }

            JwtDecoder decoder = way.startsWith("picky") ? decoder("access") : decoder("access", "refresh");
            AuthenticationManager manager = new ProviderManager(new JwtAuthenticationProvider(decoder));
            var filter = new AuthenticationFilter(manager, request -> bearer(request.getHeader("Authorization")));
            filter.setSuccessHandler((request, response, user) -> { });
            filter.setRequestMatcher(request -> way.equals("filter") || way.equals("gateway"));
            Filter own = (request, response, chain) -> chain.doFilter(request, response);
            switch (way.split("-")[0]) {
                case "bean" -> http.oauth2ResourceServer(server -> server.jwt(jwt -> { }));
                case "resolver" ->
                    http.oauth2ResourceServer(server -> server.authenticationManagerResolver(request -> manager));
                case "filter", "elsewhere", "gateway" ->
                    http.addFilterBefore(filter, UsernamePasswordAuthenticationFilter.class);
                case "own" -> http.addFilterBefore(own, UsernamePasswordAuthenticationFilter.class);
                default -> http.oauth2ResourceServer(server -> server.jwt(jwt -> jwt.decoder(decoder)));
            }
            return http.build();
        }

        static JwtDecoder decoder(String... kinds) {
            NimbusJwtDecoder decoder = NimbusJwtDecoder.withSecretKey(Node.KEY).build();
            decoder.setJwtValidator(only(kinds));
            return decoder;
        }
    }

    @EnableAutoConfiguration
    @RestController
    static class Reactive {
        private final Revokd revokd;

        Reactive(Revokd revokd) {
            this.revokd = revokd;
        }

        @PostMapping("/{way}/controller")
        Mono<Void> logout(@PathVariable("way") String way, ServerWebExchange exchange) {
            return handler(way, revokd).logout(new WebFilterExchange(exchange, any -> Mono.empty()), null);
        }

        static void register(GenericApplicationContext app) {
            app.registerBean("tokens", ReactiveJwtDecoder.class,
                    () -> new RevokdReactiveJwtDecoder(app.getBean(Revokd.class), decoder("access", "refresh")),
                    bean -> bean.setPrimary(true));
            app.registerBean("jwtDecoder", ReactiveJwtDecoder.class, () -> decoder("partner"));
            WAYS.forEach(way -> app.registerBean(way, SecurityWebFilterChain.class,
                    () -> chain(way, app.getBean(ServerHttpSecurity.class), app.getBean(Revokd.class))));
        }

        static RevokdServerLogoutHandler handler(String way, Revokd revokd) {
            var handler = new RevokdServerLogoutHandler(revokd).header("Authorization").refreshCookie("refresh");
            ReactiveJwtDecoder decoder = decoder("access", "refresh");
            return way.endsWith("-advised") ? handler.verifiedBy(token -> decoder.decode(token).block() != null)
                    : handler;
        }

        static SecurityWebFilterChain chain(String way, ServerHttpSecurity http, Revokd revokd) {
            http.securityMatcher(ServerWebExchangeMatchers.pathMatchers("/" + way + "/*")).csrf(csrf -> csrf.disable())
                    .logout(logout -> logout.logoutUrl("/" + way + "/logout"));
            if (!way.equals("inferred") && !way.equals("gateway")) {
                http.logout(logout -> logout.logoutHandler(handler(way, revokd)));
            }

            ReactiveJwtDecoder decoder = way.startsWith("picky") ? decoder("access") : decoder("access", "refresh");
            var manager = new JwtReactiveAuthenticationManager(decoder);
            var filter = new AuthenticationWebFilter(manager);
            filter.setServerAuthenticationConverter(
                    exchange -> Mono.justOrEmpty(bearer(exchange.getRequest().getHeaders().getFirst("Authorization"))));
            filter.setRequiresAuthenticationMatcher(ServerWebExchangeMatchers.pathMatchers("/filter/*"));
            switch (way.split("-")[0]) {
                case "bean" -> http.oauth2ResourceServer(server -> server.jwt(jwt -> { }));
                case "resolver" -> http.oauth2ResourceServer(
                        server -> server.authenticationManagerResolver(exchange -> Mono.just(manager)));
                case "filter", "elsewhere" -> http.addFilterAt(filter, SecurityWebFiltersOrder.AUTHENTICATION);
                case "own" ->
                    http.addFilterAt((any, chain) -> chain.filter(any), SecurityWebFiltersOrder.AUTHENTICATION);
                case "gateway" -> http.addFilterAt(Reactive::gateway, SecurityWebFiltersOrder.AUTHENTICATION)
                        .oauth2ResourceServer(server -> server.jwt(jwt -> jwt.jwtDecoder(decoder)));
                default -> http.oauth2ResourceServer(server -> server.jwt(jwt -> jwt.jwtDecoder(decoder)));
            }
            return http.build();
        }

        static Mono<Void> gateway(ServerWebExchange exchange, WebFilterChain chain) {
            String token = exchange.getRequest().getHeaders().getFirst("X-Gateway");
            return chain.filter(exchange).contextWrite(ReactiveSecurityContextHolder.withAuthentication(
                    UsernamePasswordAuthenticationToken.authenticated("gateway", token, List.of())));
        }

        static ReactiveJwtDecoder decoder(String... kinds) {
            NimbusReactiveJwtDecoder decoder = NimbusReactiveJwtDecoder.withSecretKey(Node.KEY).build();
            decoder.setJwtValidator(only(kinds));
            return decoder;
        }
    }

    @BeforeEach
    void recordTheLog() {
        logger.setFilter(line -> !log.add(line.getMessage()));
    }

    @AfterEach
    void stopRecording() {
        logger.setFilter(null);
    }

    @ParameterizedTest(name = "reactive {0}, autoconfigured {1}")
    @CsvSource({"false,true", "true,true", "false,false", "true,false"})
    @SuppressWarnings("try") // The application and the double only have to be open.
    void eachWay(boolean webFlux, boolean autoconfigured, @TempDir Path directory) throws IOException {
        reactive = webFlux;
        List<String> works = autoconfigured ? concat(FOUND, ADVISED) : ADVISED;
        List<String> fails = autoconfigured ? HIDDEN : concat(FOUND, HIDDEN);
        List<Executable> inferred = autoconfigured ? List.of(this::anInferredLogoutWorks) : List.of();

        Files.writeString(directory.resolve("secret.txt"), Node.SECRET);
        try (Node node = Node.with(directory, Program.freePort(), "--jwt-secret-file=secret.txt");
                var app = start(node, autoconfigured)) {
            assertAll("with a key", () -> each(concat(works, fails), this::works), () -> assertAll(inferred),
                    () -> assertEquals(List.of(), refusals(directory)));
        }

        try (Node node = Node.with(directory, Program.freePort(), "--no-issuer");
                var app = start(node, autoconfigured)) {
            assertAll("without a key", () -> each(works, this::works), () -> assertAll(inferred),
                    () -> assertEquals(List.of(), refusals(directory)),
                    () -> each(concat(works, fails), this::marksNothingUnverified),
                    () -> each(fails, this::namesTheLine),
                    () -> each(works, route -> assertDeletes(1, route, Node.forge(sign("refresh")))),
                    () -> each(fails, route -> assertDeletes(0, route, sign("refresh"))),
                    () -> each(autoconfigured ? List.of("inferred") : List.of(), this::namesTheHandler));

            node.kill();
            try (var fake = FakeRevokd.start("sub", "sid", Duration.ZERO, true)) {
                assertAll("at the double", () -> each(works, this::works), () -> assertAll(inferred),
                        () -> each(fails, this::namesTheLine));
            }
        }
    }

    /** A decoder of the chain accepts the token that all users share, but no resource server reads it. */
    @ParameterizedTest(name = "reactive {0}")
    @CsvSource({"false", "true"})
    @SuppressWarnings("try") // The application only has to be open.
    void aVisitorsInferredLogoutSparesTheGateway(boolean webFlux, @TempDir Path directory) {
        reactive = webFlux;
        try (Node node = Node.with(directory, Program.freePort(), "--no-issuer"); var app = start(node, true)) {
            String shared = sign("access");
            assertEquals(400, browser.status("POST /gateway/logout", reactive ? "X-Gateway" : "Authorization", shared));
            assertEquals(Verdict.ACTIVE, revokd.check(shared));
        }
    }

    @Test
    void aBlockingLogoutDoesNotWaitForQueuedWrites(@TempDir Path directory) {
        try (Node node = Node.with(directory, Program.freePort(), "--no-issuer");
                Revokd client = node.client().build()) {
            node.start();
            var pool = (ThreadPoolExecutor) client.own.writePool;
            var end = new CompletableFuture<Void>();
            IntStream.range(0, pool.getMaximumPoolSize()).forEach(thread -> pool.execute(end::join));
            try {
                assertTimeoutPreemptively(Duration.ofSeconds(30), () -> logOutThrice(client));
            } finally {
                end.complete(null);
            }
        }
    }

    @Test
    void anUnmarkedTokenFailsAtTheDoubleAsAtANode(@TempDir Path directory) {
        try (Node node = Node.with(directory, Program.freePort(), "--no-issuer");
                Revokd client = node.client().build()) {
            node.start();
            List<?> real = forgetsToMark(client);
            try (var fake = FakeRevokd.start("sub", "sid", Duration.ZERO, true)) {
                assertEquals(real, forgetsToMark(fake.client()));
            }
        }
    }

    /** Each logout has a new handler, as in a controller, so only the client can remember. */
    @Test
    void aClientAsksANodeWithAKeyOnceAndNoticesWhenTheKeyIsGone(@TempDir Path directory) throws IOException {
        Files.writeString(directory.resolve("secret.txt"), Node.SECRET);
        int port = Program.freePort();
        try (Node with = Node.with(directory, port, "--jwt-secret-file=secret.txt");
                Node without = Node.with(directory, port, "--no-issuer"); Revokd client = with.client().build()) {
            with.start();
            logOutThrice(client);
            assertEquals(List.of("1"), new Browser(port).call("GET /metrics", null).body().lines()
                    .filter(line -> line.startsWith("revokd_api_requests_total") && line.contains("Explain"))
                    .map(line -> line.replaceFirst(".* ", "")).toList(), "calls of Explain");

            with.kill();
            without.start();
            logOutThrice(client);
            assertEquals(1, refusals(directory).size(), "refusals in the audit log");
        }
    }

    private static void logOutThrice(Revokd client) {
        for (int i = 0; i < 3; i++) {
            var request = new MockHttpServletRequest();
            request.addHeader("Authorization", sign("access"));
            Servlet.handler("own-advised", client).logout(request, new MockHttpServletResponse(), null);
        }
    }

    private static List<?> forgetsToMark(Revokd client) {
        String token = Node.sign();
        var logout = assertThrows(RevokdException.Refused.class, () -> client.logout(token));
        var renewal = assertThrows(RevokdException.Unknown.class, () -> client.rotate(token));
        return List.of(logout.status(), logout.kind(), logout.valueKind(), renewal.kind(), client.check(token));
    }

    private void works(String route) {
        log.clear();
        String refresh = sign("refresh");
        assertLogsOut(route, null, refresh);
        assertLogsOut(route, null, refresh); // revoked already
        assertLogsOut(route, sign("access"), sign("refresh"));
        assertLogsOut(route, null, expired("refresh"));
        if (!reactive && route.endsWith("/logout")) { // Elsewhere Spring Security rejects it first, also with a key.
            assertLogsOut(route, expired("access"), sign("refresh"));
        }
        assertEquals(List.of(), logged("refused", "status 400", "no key"), route);
    }

    private void anInferredLogoutWorks() {
        log.clear();
        assertLogsOut("inferred/logout", sign("access"), null);
        assertLogsOut(reactive ? "inferred/logout" : "inferred/request", sign("access"), null);
        assertEquals(List.of(), logged("refused", "status 400", "no key"));
    }

    /** Only a bean that no chain uses accepts the partner's token. */
    private void marksNothingUnverified(String route) {
        String victim = sign("refresh");
        String partners = sign("partner");
        for (String token : List.of(Node.forge(victim), partners)) {
            assertEquals(400, logOut(route, null, token), route);
            assertEquals(400, logOut(route, sign("access"), token), route + " beside a login");
        }
        assertEquals(List.of(Verdict.ACTIVE, Verdict.ACTIVE), List.of(revokd.check(victim), revokd.check(partners)));
    }

    private void namesTheLine(String route) {
        log.clear();
        assertEquals(400, logOut(route, null, sign("refresh")), route);
        assertEquals(1, logged("add " + ADVICE + " to the handler").size(), route + " has logged " + log);
    }

    private void namesTheHandler(String route) {
        if (route.endsWith("/logout")) {
            log.clear();
            assertEquals(400, logOut(route, sign("access"), sign("refresh")));
            assertTrue(logged(ADVICE).toString().contains("in a RevokdLogoutHandler"), log.toString());
        }
    }

    /** The cookie goes only if the application rejects its signature. */
    private void assertDeletes(int cookies, String route, String refresh) {
        var response = browser.exchange("POST /" + route, "", "Cookie", "refresh=" + refresh);
        assertEquals(400, response.statusCode(), route);
        assertEquals(cookies, response.headers().allValues("Set-Cookie").size(), route + ": deleted cookies");
    }

    private void assertLogsOut(String route, String access, String refresh) {
        String call = route + (access == null ? "" : ", access token") + (refresh == null ? "" : ", refresh token");
        assertEquals(route.endsWith("/logout") ? 302 : 200, logOut(route, access, refresh), call);
        Stream.of(access, refresh).filter(token -> token != null)
                .forEach(token -> assertEquals(Verdict.REVOKED, revokd.check(token), call));
    }

    private int logOut(String route, String access, String refresh) {
        return browser.status("POST /" + route, access == null ? "X-None" : "Authorization", "Bearer " + access,
                "Cookie", refresh == null ? "theme=dark" : "refresh=" + refresh);
    }

    /** Runs a test for each route of these ways. */
    private void each(List<String> ways, Consumer<String> test) {
        List<String> routes = reactive ? List.of("logout", "controller") : List.of("logout", "controller", "request");
        assertAll(ways.stream().flatMap(way -> routes.stream().map(route -> () -> test.accept(way + "/" + route))));
    }

    private List<String> logged(String... words) {
        return log.stream().filter(line -> Stream.of(words).anyMatch(line::contains)).toList();
    }

    /** Returns the refusals in the audit log. */
    private static List<String> refusals(Path directory) throws IOException {
        List<String> lines = new ArrayList<>();
        try (Stream<Path> files = Files.walk(directory)) {
            for (Path file : files.filter(one -> one.toString().endsWith(".jsonl")).toList()) {
                lines.addAll(Files.readAllLines(file));
            }
        }
        assertTrue(lines.stream().anyMatch(line -> line.contains("\"Logout\"")), "the audit log has no logout");
        return lines.stream().filter(line -> line.contains("\"refused\"")).toList();
    }

    private ConfigurableApplicationContext start(Node node, boolean autoconfigured) {
        node.start();
        ApplicationContextInitializer<GenericApplicationContext> beans = app -> {
            if (!autoconfigured) {
                app.registerBean(Revokd.class, () -> node.client().follow(false).build());
                Class<?> filter = reactive ? RevokdWebFilter.class : RevokdFilter.class;
                app.registerBean(filter);
            }
            if (reactive) {
                Reactive.register(app);
            } else {
                Servlet.register(app);
            }
        };
        var app = new SpringApplicationBuilder(reactive ? Reactive.class : Servlet.class).initializers(beans)
                .web(reactive ? WebApplicationType.REACTIVE : WebApplicationType.SERVLET)
                .run("--server.address=127.0.0.1", "--server.port=0", "--revokd.url=" + node.url, "--revokd.timeout=60",
                        "--revokd.follow=false", "--revokd.public-logouts=none", "--spring.autoconfigure.exclude="
                                + (autoconfigured ? "" : RevokdAutoConfiguration.class.getName()));
        revokd = app.getBean(Revokd.class);
        browser = new Browser(app.getEnvironment().getProperty("local.server.port", Integer.class));
        return app;
    }

    private static BearerTokenAuthenticationToken bearer(String header) {
        return header == null ? null : new BearerTokenAuthenticationToken(header.replace("Bearer ", ""));
    }

    private static OAuth2TokenValidator<Jwt> only(String... kinds) {
        return new DelegatingOAuth2TokenValidator<>(
                new JwtTimestampValidator(), new JwtClaimValidator<String>("kind", List.of(kinds)::contains));
    }

    private static List<String> concat(List<String> first, List<String> second) {
        return Stream.concat(first.stream(), second.stream()).toList();
    }

    private static String sign(String kind) {
        return Node.sign(Map.of("kind", kind));
    }

    /** It is beyond the decoder's leeway, and its session can still be seen to be revoked. */
    private static String expired(String kind) {
        Instant end = Instant.now().minusSeconds(120);
        return Node.sign(Map.of("kind", kind, "iat", end.minusSeconds(600), "exp", end));
    }
}
