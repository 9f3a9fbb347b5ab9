package io.github.revokd;

import static org.junit.jupiter.api.Assertions.assertEquals;

import io.github.revokd.spring.RevokdFilter;
import java.net.URL;
import java.net.URLClassLoader;
import java.util.List;
import java.util.regex.Pattern;
import java.util.stream.Stream;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.context.annotation.Bean;
import org.springframework.security.authentication.ReactiveAuthenticationManager;
import org.springframework.security.authentication.UsernamePasswordAuthenticationToken;
import org.springframework.security.config.annotation.web.builders.HttpSecurity;
import org.springframework.security.config.web.server.SecurityWebFiltersOrder;
import org.springframework.security.config.web.server.ServerHttpSecurity;
import org.springframework.security.core.Authentication;
import org.springframework.security.core.context.SecurityContextHolder;
import org.springframework.security.web.SecurityFilterChain;
import org.springframework.security.web.authentication.UsernamePasswordAuthenticationFilter;
import org.springframework.security.web.server.SecurityWebFilterChain;
import org.springframework.security.web.server.authentication.AuthenticationWebFilter;
import org.springframework.util.StringUtils;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.RestController;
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

        @GetMapping("/me")
        void me() { }

        @Override
        public void run() {
            try (var fake = FakeRevokd.start(); var app = new SpringApplicationBuilder(getClass())
                    .registerShutdownHook(false).run("--server.address=127.0.0.1", "--server.port=0")) {
                Browser browser = new Browser(app.getEnvironment().getProperty("local.server.port", Integer.class));
                String token = Node.sign();
                assertEquals(200, browser.me(token));
                assertEquals(302, browser.call("POST /logout", token).statusCode());
                assertEquals(401, browser.me(token));
                assertEquals(401, browser.call("GET /me?other=" + Node.sign(), token).statusCode());
                assertEquals(200, browser.call("GET /me?other=" + Node.sign(), Node.sign()).statusCode());
                fake.outage();
                assertEquals(503, browser.me(token));
                assertEquals(200, browser.me("eye.of.tiger"), "what is no JWT stays in the process");
            }
        }
    }

    public static class Servlet extends App {
        static {
            // A JVM takes only one, and the Tomcat of the other tests has its own classes.
            org.apache.catalina.webresources.TomcatURLStreamHandlerFactory.disable();
        }

        @Bean
        SecurityFilterChain security(HttpSecurity http, Revokd revokd) throws Exception {
            return http.csrf(csrf -> csrf.disable()).addFilterBefore((request, response, chain) -> {
                if (request.getParameter("other") != null) {
                    RevokdFilter.accepts(revokd, request.getParameter("other"));
                }
                SecurityContextHolder.getContext().setAuthentication(ANN);
                chain.doFilter(request, response);
            }, UsernamePasswordAuthenticationFilter.class).build();
        }
    }

    public static class Reactive extends App {
        @Bean
        SecurityWebFilterChain security(ServerHttpSecurity http) {
            ReactiveAuthenticationManager manager = sent -> Mono.just(ANN);
            AuthenticationWebFilter filter = new AuthenticationWebFilter(manager);
            filter.setServerAuthenticationConverter(exchange -> Mono.just(new UsernamePasswordAuthenticationToken(
                    null, exchange.getRequest().getHeaders().getFirst("Authorization").replace("Bearer ", ""))));
            return http.csrf(csrf -> csrf.disable()).addFilterAt(filter, SecurityWebFiltersOrder.AUTHENTICATION)
                    .build();
        }
    }
}
