package io.github.revokd;

import static io.github.revokd.Program.until;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.revokd.spring.RevokdAutoConfiguration;
import io.github.revokd.spring.RevokdJwtDecoder;
import io.github.revokd.spring.RevokdReactiveJwtDecoder;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.Map;
import java.util.concurrent.atomic.AtomicInteger;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.boot.WebApplicationType;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.core.NestedExceptionUtils;
import org.springframework.security.authentication.AbstractAuthenticationToken;
import org.springframework.security.authentication.UsernamePasswordAuthenticationToken;
import org.springframework.security.config.annotation.web.builders.HttpSecurity;
import org.springframework.security.config.web.server.ServerHttpSecurity;
import org.springframework.security.later.BearerTokenAuthenticationFilter;
import org.springframework.security.oauth2.jwt.BadJwtException;
import org.springframework.security.oauth2.jwt.Jwt;
import org.springframework.security.oauth2.jwt.JwtDecoder;
import org.springframework.security.oauth2.jwt.NimbusJwtDecoder;
import org.springframework.security.oauth2.jwt.NimbusReactiveJwtDecoder;
import org.springframework.security.oauth2.server.resource.authentication.JwtAuthenticationToken;
import org.springframework.security.web.SecurityFilterChain;
import org.springframework.security.web.server.SecurityWebFilterChain;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.RestController;
import reactor.core.publisher.Mono;

/** The starter and the decoders, in set-ups that the examples do not have. */
class SpringTest {
    @TempDir
    static Path directory;
    private static Node node;
    private static Revokd revokd;

    private final AtomicInteger verified = new AtomicInteger();

    @RestController
    static class Me {
        @GetMapping("/me")
        String me() {
            return "{}";
        }
    }

    @EnableAutoConfiguration
    static class Servlet {
        @Bean
        SecurityFilterChain security(HttpSecurity http) throws Exception {
            return http.authorizeHttpRequests(all -> all.anyRequest().authenticated())
                    .oauth2ResourceServer(server -> server.jwt(jwt -> jwt.decoder(nimbus())
                            .jwtAuthenticationConverter(SpringTest::convert))).build();
        }
    }

    @EnableAutoConfiguration
    static class Reactive {
        @Bean
        SecurityWebFilterChain security(ServerHttpSecurity http) {
            NimbusReactiveJwtDecoder decoder = NimbusReactiveJwtDecoder.withSecretKey(Node.KEY).build();
            return http.authorizeExchange(all -> all.anyExchange().authenticated())
                    .oauth2ResourceServer(server -> server.jwt(jwt -> jwt.jwtDecoder(decoder)
                            .jwtAuthenticationConverter(verified -> Mono.just(convert(verified))))).build();
        }
    }

    @BeforeAll
    static void start() throws IOException {
        node = Node.in(directory, false);
        node.start();
        revokd = node.client().build();
    }

    @AfterAll
    static void stop() {
        node.close();
        revokd.close();
    }

    @ParameterizedTest
    @ValueSource(booleans = {false, true})
    void aDecoderThatIsNoBeanIsCheckedToo(boolean reactive) throws IOException {
        Path file = Files.writeString(directory.resolve("revokd.url"), node.url + "\r\n");
        try (ConfigurableApplicationContext app = new SpringApplicationBuilder()
                .sources(Me.class, reactive ? Reactive.class : Servlet.class)
                .web(reactive ? WebApplicationType.REACTIVE : WebApplicationType.SERVLET)
                .run("--server.address=127.0.0.1", "--server.port=0", "--revokd.url-file=" + file,
                        "--revokd.timeout=60")) {
            Browser browser = new Browser(app.getEnvironment().getProperty("local.server.port", Integer.class));
            for (String token : List.of(Node.sign(), Node.sign(Map.of("drop", true)))) {
                assertEquals(200, browser.me(token));
                assertEquals(401, browser.me(token, revokd.revoke(token).after()));
                assertEquals(503, browser.me(token, "x".repeat(3000)));
            }
        }
    }

    @ParameterizedTest
    @ValueSource(booleans = {false, true})
    void theFilterClearsNewTokensButNoRevokedOne(boolean reactive) {
        String earlier = Node.sign();
        revokd.revoke(earlier);
        try (ConfigurableApplicationContext app = new SpringApplicationBuilder()
                .sources(Me.class, reactive ? Reactive.class : Servlet.class)
                .web(reactive ? WebApplicationType.REACTIVE : WebApplicationType.SERVLET)
                .run("--server.address=127.0.0.1", "--server.port=0", "--revokd.url=" + node.url,
                        "--revokd.timeout=60", "--revokd.filter=true")) {
            Browser browser = new Browser(app.getEnvironment().getProperty("local.server.port", Integer.class));
            Revokd filtered = app.getBean(Revokd.class);
            until("a cleared token", () -> {
                assertEquals(200, browser.me(Node.sign()));
                return filtered.filterStatus().orElseThrow().cleared() > 0;
            });
            assertEquals(401, browser.me(earlier));

            String later = Node.sign();
            filtered.revoke(later);
            assertEquals(401, browser.me(later));
        }
    }

    @Test
    void theStartFailsWithoutAUrl() {
        SpringApplicationBuilder app =
                new SpringApplicationBuilder(RevokdAutoConfiguration.class).web(WebApplicationType.NONE);
        Throwable error = assertThrows(RuntimeException.class, () -> app.run("--revokd.url=", "--revokd.url-file="));
        assertTrue(NestedExceptionUtils.getMostSpecificCause(error).getMessage().startsWith("revokd.url: missing"));
    }

    @Test
    void theStartFailsIfAFieldOfSpringSecurityIsMissing() {
        SpringApplicationBuilder app = new SpringApplicationBuilder(RevokdAutoConfiguration.class,
                BearerTokenAuthenticationFilter.class).web(WebApplicationType.NONE);
        Throwable error = assertThrows(RuntimeException.class, () -> app.run("--revokd.url=" + node.url));
        String message = NestedExceptionUtils.getMostSpecificCause(error).getMessage();
        assertTrue(message.endsWith("has no field authenticationConverter"), message);
    }

    @ParameterizedTest
    @ValueSource(booleans = {false, true})
    void verifyOnce(boolean reactive) {
        JwtDecoder decoder = decoder(reactive, Duration.ofSeconds(300));
        String token = Node.sign();
        decoder.decode(token);
        decoder.decode(token);
        assertEquals(1, verified.get());
        String other = Node.sign();
        String forged = token.substring(0, token.lastIndexOf('.')) + other.substring(other.lastIndexOf('.'));
        assertThrows(BadJwtException.class, () -> decoder.decode(forged));
        revokd.revoke(token);
        assertThrows(BadJwtException.class, () -> decoder.decode(token));
        assertEquals(2, verified.get());

        // Spring accepts a token for a minute after its exp. That is for the verifier to say, each time.
        Instant now = Instant.now();
        String expired = Node.sign(Map.of("iat", now.minusSeconds(100), "exp", now.minusSeconds(1)));
        decoder.decode(expired);
        decoder.decode(expired);
        assertEquals(4, verified.get());
    }

    @Test
    void verifyOnceEnds() {
        String token = Node.sign();
        JwtDecoder decoder = decoder(false, Duration.ofMillis(50));
        until("the next verification", () -> decoder.decode(token) != null && verified.get() > 1);
        assertThrows(IllegalArgumentException.class, () -> decoder(false, Duration.ofSeconds(301)));
    }

    @Test
    void anEncryptedTokenIsCheckedByItsClaims() {
        Jwt inner = nimbus().decode(Node.sign());
        Jwt jwt =
                new Jwt("a.b.c.d.e", inner.getIssuedAt(), inner.getExpiresAt(), inner.getHeaders(), inner.getClaims());
        JwtDecoder decoder = new RevokdJwtDecoder(revokd, token -> jwt);
        assertFalse(decoder.decode("a.b.c.d.e").getSubject().isEmpty());
        revokd.revokeUser(jwt.getSubject());
        assertThrows(BadJwtException.class, () -> decoder.decode("a.b.c.d.e"));
    }

    private JwtDecoder decoder(boolean reactive, Duration remember) {
        JwtDecoder counting = token -> {
            verified.incrementAndGet();
            return nimbus().decode(token);
        };
        RevokdReactiveJwtDecoder monos =
                new RevokdReactiveJwtDecoder(revokd, token -> Mono.just(token).map(counting::decode), remember);
        return reactive ? token -> monos.decode(token).block() : new RevokdJwtDecoder(revokd, counting, remember);
    }

    /** Many converters put a user of the application in the place of the Jwt. */
    private static AbstractAuthenticationToken convert(Jwt jwt) {
        return jwt.hasClaim("drop") ? new UsernamePasswordAuthenticationToken(jwt.getSubject(), null, List.of())
                : new JwtAuthenticationToken(jwt, List.of());
    }

    private static JwtDecoder nimbus() {
        return NimbusJwtDecoder.withSecretKey(Node.KEY).build();
    }
}
