package io.github.revokd;

import static org.junit.jupiter.api.Assertions.assertAll;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertLinesMatch;

import io.github.revokd.spring.RevokdFilter;
import jakarta.servlet.Filter;
import jakarta.servlet.http.Cookie;
import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpServletResponse;
import java.net.URL;
import java.net.URLClassLoader;
import java.net.http.HttpResponse;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.function.ObjIntConsumer;
import java.util.logging.Logger;
import java.util.regex.Pattern;
import java.util.stream.Stream;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.context.annotation.Bean;
import org.springframework.http.HttpCookie;
import org.springframework.http.ResponseEntity;
import org.springframework.http.server.reactive.ServerHttpRequest;
import org.springframework.security.authentication.ReactiveAuthenticationManager;
import org.springframework.security.authentication.UsernamePasswordAuthenticationToken;
import org.springframework.security.config.Customizer;
import org.springframework.security.config.annotation.web.builders.HttpSecurity;
import org.springframework.security.config.web.server.SecurityWebFiltersOrder;
import org.springframework.security.config.web.server.ServerHttpSecurity;
import org.springframework.security.core.Authentication;
import org.springframework.security.core.context.ReactiveSecurityContextHolder;
import org.springframework.security.core.context.SecurityContext;
import org.springframework.security.core.context.SecurityContextHolder;
import org.springframework.security.core.context.SecurityContextImpl;
import org.springframework.security.web.SecurityFilterChain;
import org.springframework.security.web.authentication.UsernamePasswordAuthenticationFilter;
import org.springframework.security.web.context.HttpSessionSecurityContextRepository;
import org.springframework.security.web.server.SecurityWebFilterChain;
import org.springframework.security.web.server.authentication.AuthenticationWebFilter;
import org.springframework.security.web.server.context.ServerSecurityContextRepository;
import org.springframework.util.StringUtils;
import org.springframework.web.bind.annotation.CookieValue;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.RequestHeader;
import org.springframework.web.bind.annotation.RequestParam;
import org.springframework.web.bind.annotation.RestController;
import org.springframework.web.server.ServerWebExchange;
import org.springframework.web.server.WebFilter;
import org.springframework.web.util.WebUtils;
import reactor.core.publisher.Mono;

/** An application with a filter of its own that does not check its token, and without the jars of a resource server. */
class OwnFilterTest {
    @Test
    void onServlets() throws Exception {
        aRevokedTokenIsRejected(false);
    }

    @Test
    @Tag("slow")
    void onWebFlux() throws Exception {
        aRevokedTokenIsRejected(true);
    }

    private static void aRevokedTokenIsRejected(boolean reactive) throws Exception {
        Thread thread = Thread.currentThread();
        URLClassLoader all = (URLClassLoader) thread.getContextClassLoader();
        Pattern absent = Pattern.compile("oauth2|nimbus|actuator|micrometer-(core|metrics)|"
                + (reactive ? "tomcat|servlet|webmvc" : "reactor|reactive|webflux"));
        URL[] jars = Stream.of(all.getURLs())
                .filter(jar -> !absent.matcher(StringUtils.getFilename(jar.getPath())).find()).toArray(URL[]::new);
        try (URLClassLoader few = new URLClassLoader(jars, ClassLoader.getPlatformClassLoader())) {
            thread.setContextClassLoader(few);
            Class<?> app = few.loadClass((reactive ? Reactive.class : Servlet.class).getName());
            ((Runnable) app.getConstructor().newInstance()).run();
        } finally {
            thread.setContextClassLoader(all);
        }
    }

    @EnableAutoConfiguration
    @RestController
    abstract static class App implements Runnable {
        static final Authentication ANN = new UsernamePasswordAuthenticationToken("ann", null, List.of());

        private final List<String> filters;
        private FakeRevokd fake;
        private Browser browser;

        /** The parameter "by" of a request picks one of these filters. */
        App(String... filters) {
            this.filters = List.of(filters);
        }

        static Optional<String> first(String... places) {
            return Stream.of(places).filter(place -> place != null && !place.startsWith("Basic ")).findFirst()
                    .map(place -> place.replace("Bearer ", ""));
        }

        @GetMapping({"/me", "/public/login", "/public/signOut", "/public/log-out"})
        void me() { }

        @GetMapping("/public/refresh")
        ResponseEntity<Void> refresh(@RequestHeader("Authorization") Optional<String> authorization,
                @RequestHeader("X-Auth-Token") Optional<String> header, @CookieValue("jwt") Optional<String> cookie,
                @RequestParam("jwt") Optional<String> query) {
            boolean found = Stream.of(authorization, header, cookie, query).anyMatch(Optional::isPresent);
            return ResponseEntity.status(found ? 200 : 401).build();
        }

        @GetMapping("/public/read")
        void read(@RequestHeader("X-Auth-Token") String required) { }

        @GetMapping("/public/theme")
        void theme(@CookieValue("theme") String required) { }

        @Override
        public void run() {
            try (var node = FakeRevokd.start(); var app = new SpringApplicationBuilder(getClass())
                    .registerShutdownHook(false).run("--server.address=127.0.0.1", "--server.port=0",
                            "--spring.security.user.password=pw",
                            "--revokd.public-logouts=GET /public/signOut,GET /public/log-out")) {
                fake = node;
                browser = new Browser(app.getEnvironment().getProperty("local.server.port", Integer.class));
                theFallbackAsksForAccepts();
                assertAll(filters.stream().flatMap(by -> Stream.of("Authorization", "X-Auth-Token", "Cookie", "query")
                        .map(place -> () -> logOut(by, place))));
                if (filters.contains("accepts")) {
                    warnings();
                }
                besideOtherTokens();
                fake.outage();
                assertEquals(200, browser.me("eye.of.tiger"), "what is no JWT stays in the process");
            }
        }

        private void logOut(String by, String place) {
            String token = Node.sign();
            String query = "?by=" + by + (place.equals("query") ? "&jwt=%65" + token.substring(1) : "");
            String cookies = (place.equals("Cookie") ? "jwt=" + token + "; " : "") + "theme=dark";
            String[] headers = place.contains("Auth") ? new String[] {"Cookie", cookies, place, "Bearer " + token}
                    : new String[] {"Cookie", cookies};
            ObjIntConsumer<String> expect = (route, status) ->
                    assertEquals(status, browser.status(route + query, headers), route + ", " + by + ", " + place);
            expect.accept("GET /me", 200);
            expect.accept("GET /public/refresh", 200);
            FakeRevokd.Outage outage = fake.outage();
            try (outage) {
                List.of("GET /me", "POST /logout").forEach(route -> expect.accept(route, 503));
                expect.accept("GET /public/refresh", by.equals("accepts") ? 200 : 503);
                List.of("GET /public/signOut", "GET /public/log-out", "DELETE /public/login")
                        .forEach(route -> expect.accept(route, 503));
            }
            expect.accept("POST /logout", 302);
            expect.accept("GET /me", 401);
            expect.accept("GET /public/refresh", 401);
            expect.accept("GET /public/login", 200);
            expect.accept("GET /public/theme", 200);
            expect.accept("POST /logout", 302);
            expect.accept("GET /public/read", place.equals("X-Auth-Token") ? 401 : 400);
        }

        private void theFallbackAsksForAccepts() {
            List<String> log = new CopyOnWriteArrayList<>();
            Logger logger = Logger.getLogger("revokd");
            logger.setFilter(line -> log.add(line.getMessage()));
            assertEquals(List.of(200, 200), List.of(browser.me(Node.sign()), browser.me(Node.sign())));
            logger.setFilter(null);
            assertLinesMatch(List.of(".*UsernamePasswordAuthenticationToken.*accepts.*"), log);
        }

        private void warnings() {
            List<String> log = new CopyOnWriteArrayList<>();
            Logger logger = Logger.getLogger("revokd");
            logger.setFilter(line -> log.add(line.getMessage()));
            HttpResponse<String> kept = browser.call("GET /me?by=accepts&session=1", Node.sign());
            assertEquals(500, kept.statusCode());
            String session = kept.headers().firstValue("Set-Cookie").orElseThrow().split(";")[0];
            assertEquals(401, browser.status("GET /me", "Cookie", session), "the HTTP session alone");
            assertEquals(500, browser.call("GET /me?session=1", Node.sign(Map.of("sub", "ann"))).statusCode(),
                    "a filter that names no token");
            HttpResponse<String> ofKey = browser.exchange("GET /me?session=1", "", "X-Auth-Token", "an API key");
            session = ofKey.headers().firstValue("Set-Cookie").orElseThrow().split(";")[0];
            assertEquals(200, browser.status("GET /me?by=accepts&other=" + Node.sign(), "Cookie", session),
                    "the HTTP session of another login, beside a token");
            assertEquals(302, browser.status("POST /logout", "Cookie", "theme=dark"));
            logger.setFilter(null);
            assertLinesMatch(List.of(".*STATELESS.*", ".*STATELESS.*", ".*Path.*"), log);
        }

        private void besideOtherTokens() {
            String good = Node.sign();
            String old = Node.sign();
            String unknown = good.replaceFirst("\\..*\\.", ".e30."); // without claims
            fake.client().logout(old);
            assertEquals(List.of("a new token"), browser.call("GET /me", good).headers().allValues("Renewed"));
            assertEquals(List.of(), browser.call("GET /me", old).headers().allValues("Renewed"));
            assertEquals(401, browser.call("GET /me?other=" + Node.sign(), old).statusCode());
            assertEquals(200, browser.call("GET /me?other=" + Node.sign(), good).statusCode());
            assertEquals(401, browser.status("GET /me", "X-Auth-Token", old, "X-Proxy", good));
            assertEquals(200, browser.status("GET /me", "X-Auth-Token", unknown), "unnamed, and not revoked");
            assertEquals(200, browser.status("GET /public/login", "X-Auth-Token", unknown));
            for (String other : List.of(old, unknown)) {
                assertEquals(200, browser.status("GET /me", "X-Auth-Token", good, "Cookie", "jwt=" + other));
                assertEquals(200, browser.status("GET /me", "X-Auth-Token", good, "Authorization", other));
                assertEquals(200, browser.status("GET /me", "X-Auth-Token", "an API key", "X-Proxy", other));
                assertEquals(200, browser.status("GET /me", "Authorization", "Basic dXNlcjpwdw==", "X-Proxy", other));
            }
            assertEquals(200, browser.status("GET /public/theme", "X-Auth-Token", good, "Cookie", "theme=" + unknown));
            String ofService = Node.sign();
            assertEquals(302, browser.status("POST /logout", "Authorization", Node.sign(), "X-Proxy", ofService));
            assertEquals(Verdict.ACTIVE, fake.client().check(ofService));
            String unreadable = good.replaceFirst("\\..*\\.", ".AAAA.");
            assertEquals(302, browser.status("POST /logout", "X-Auth-Token", good, "A-Proxy", unreadable));
            assertEquals(Verdict.REVOKED, fake.client().check(good));
        }
    }

    public static class Servlet extends App {
        static {
            // A JVM takes only one, and the Tomcat of the other tests has its own classes.
            org.apache.catalina.webresources.TomcatURLStreamHandlerFactory.disable();
        }

        public Servlet() {
            super("filter", "accepts");
        }

        @Bean
        SecurityFilterChain security(HttpSecurity http, Revokd revokd) throws Exception {
            Filter filter = (any, response, chain) -> {
                HttpServletRequest request = (HttpServletRequest) any;
                if (request.getParameter("other") != null) {
                    RevokdFilter.accepts(revokd, request.getParameter("other"));
                }
                Cookie cookie = WebUtils.getCookie(request, "jwt");
                boolean checks = "accepts".equals(request.getParameter("by"));
                first(request.getHeader("X-Auth-Token"), request.getHeader("Authorization"),
                        cookie == null ? null : cookie.getValue(), request.getParameter("jwt"))
                        .filter(token -> !checks || RevokdFilter.accepts(revokd, token))
                        .ifPresent(token -> SecurityContextHolder.getContext().setAuthentication(ANN));
                if (SecurityContextHolder.getContext().getAuthentication() == ANN) {
                    ((HttpServletResponse) response).setHeader("Renewed", "a new token");
                }
                if (request.getParameter("session") != null) {
                    new HttpSessionSecurityContextRepository()
                            .saveContext(SecurityContextHolder.getContext(), request, (HttpServletResponse) response);
                }
                chain.doFilter(request, response);
            };
            return http.csrf(csrf -> csrf.disable()).httpBasic(Customizer.withDefaults())
                    .logout(logout -> logout.logoutSuccessHandler((request, response, user) -> response.setStatus(302)))
                    .authorizeHttpRequests(all -> all.requestMatchers("/me").authenticated().anyRequest().permitAll())
                    .addFilterBefore(filter, UsernamePasswordAuthenticationFilter.class).build();
        }
    }

    public static class Reactive extends App {
        public Reactive() {
            super("filter", "converter", "repository");
        }

        private static Mono<String> token(ServerWebExchange exchange, String by) {
            ServerHttpRequest request = exchange.getRequest();
            HttpCookie cookie = request.getCookies().getFirst("jwt");
            Map<String, String> query = request.getQueryParams().toSingleValueMap();
            return Mono.justOrEmpty(first(request.getHeaders().getFirst("X-Auth-Token"),
                    request.getHeaders().getFirst("Authorization"), cookie == null ? null : cookie.getValue(),
                    query.get("jwt"))).filter(token -> query.getOrDefault("by", "filter").equals(by));
        }

        @Bean
        SecurityWebFilterChain security(ServerHttpSecurity http) {
            WebFilter filter = (exchange, chain) -> token(exchange, "filter")
                    .doOnNext(token -> exchange.getResponse().getHeaders().set("Renewed", "a new token"))
                    .hasElement().flatMap(found -> found
                    ? chain.filter(exchange).contextWrite(ReactiveSecurityContextHolder.withAuthentication(ANN))
                    : chain.filter(exchange));
            ReactiveAuthenticationManager manager = sent -> Mono.just(ANN);
            AuthenticationWebFilter converting = new AuthenticationWebFilter(manager);
            converting.setServerAuthenticationConverter(exchange ->
                    token(exchange, "converter").map(token -> new UsernamePasswordAuthenticationToken(null, token)));
            http.securityContextRepository(new ServerSecurityContextRepository() {
                @Override
                public Mono<Void> save(ServerWebExchange exchange, SecurityContext context) {
                    return Mono.empty();
                }

                @Override
                public Mono<SecurityContext> load(ServerWebExchange exchange) {
                    return token(exchange, "repository").map(token -> new SecurityContextImpl(ANN));
                }
            });
            return http.csrf(csrf -> csrf.disable()).httpBasic(Customizer.withDefaults())
                    .authorizeExchange(all -> all.pathMatchers("/me").authenticated().anyExchange().permitAll())
                    .addFilterAt(filter, SecurityWebFiltersOrder.AUTHENTICATION)
                    .addFilterAt(converting, SecurityWebFiltersOrder.AUTHENTICATION).build();
        }
    }
}
