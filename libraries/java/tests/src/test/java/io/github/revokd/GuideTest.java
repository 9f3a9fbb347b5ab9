package io.github.revokd;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.revokd.spring.RevokdAutoConfiguration;
import java.io.File;
import java.io.IOException;
import java.net.http.HttpResponse;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Instant;
import java.util.List;
import java.util.Map;
import java.util.UUID;
import java.util.regex.MatchResult;
import java.util.regex.Pattern;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;
import org.springframework.boot.autoconfigure.AutoConfigurations;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;

/**
 * Runs the guide's blocks. One that follows "from NAME", also in the README, has only lines of that example or of that
 * class of tests.
 */
class GuideTest {
    private static final String COOKIE_APP = """
            package demo;

            import io.github.revokd.Revokd;
            import io.github.revokd.spring.RevokdLogoutHandler;
            import io.jsonwebtoken.*;
            import io.jsonwebtoken.security.Keys;
            import org.springframework.boot.SpringApplication;
            import org.springframework.boot.autoconfigure.SpringBootApplication;
            import org.springframework.context.annotation.Bean;
            import org.springframework.security.config.annotation.web.builders.HttpSecurity;
            import org.springframework.security.web.SecurityFilterChain;

            @SpringBootApplication
            public class App {
                public static void main(String[] args) {
                    SpringApplication.run(App.class, args);
                }

                @Bean
                SecurityFilterChain security(HttpSecurity http, Revokd revokd) throws Exception {
                    var key = Keys.hmacShaKeyFor(System.getenv("JWT_SECRET").getBytes());
                    JwtParser parser = Jwts.parser().verifyWith(key).build();
                    %s
                    return http.csrf(csrf -> csrf.disable()).build();
                }
            }
            """;

    private final Path root = Path.of(System.getProperty("examples")).getParent();
    private final UUID idleSession = UUID.randomUUID();
    private final String guide;

    GuideTest() throws IOException {
        guide = Files.readString(root.resolve("../../docs/guide/java.md"));
    }

    @Test
    void theGuidesPropertyReachesANode(@TempDir Path directory) {
        int port = Program.freePort();
        String property = Pattern.compile("revokd\\.url=[^`]*").matcher(guide).results().findFirst().get().group();
        try (Node node = Node.with(directory, port, "--no-issuer")) {
            node.start();
            new ApplicationContextRunner().withConfiguration(AutoConfigurations.of(RevokdAutoConfiguration.class))
                    .withPropertyValues(property.replace(":7950", ":" + port), "revokd.timeout=60s")
                    .run(app -> assertEquals(Verdict.ACTIVE, app.getBean(Revokd.class).check(Node.sign())));
        }
    }

    @Test
    void theOpeningLogsOutInThreeWaysWithoutAKey(@TempDir Path directory) throws IOException {
        try (Node node = Node.with(directory, Program.freePort(), "--no-issuer");
                Program app = compile(block("java", "package demo;"), "servlet", directory, node)) {
            node.start();
            app.start();
            Browser browser = new Browser(app.port);
            Program.run(directory, "sh", "-ec", "revokd() { \"$REVOKD_BIN\" \"$@\" --addr " + node.url + "; }\n"
                    + block("sh", "revokd doctor").replace(":8080", ":" + app.port));

            String here = login(browser, "tulip");
            String there = login(browser, "tulip");
            assertEquals(204, browser.call("POST /logout", here).statusCode());
            assertEquals(List.of(401, 200), List.of(browser.me(here), browser.me(there)));

            here = login(browser, "tulip");
            assertEquals(403, browser.call("POST /password?current=wrong&next=poppy", here).statusCode());
            assertEquals(200, browser.me(there), "a wrong password logs nobody out");
            assertEquals(200, browser.call("POST /password?current=tulip&next=poppy", here).statusCode());
            assertEquals(List.of(200, 401), List.of(browser.me(here), browser.me(there)));
            assertEquals(401, browser.call("POST /login?user=ann&password=tulip", null).statusCode());

            there = login(browser, "poppy");
            assertEquals(200, browser.call("POST /logout-everywhere", here).statusCode());
            assertEquals(List.of(401, 401), List.of(browser.me(here), browser.me(there)));

            here = login(browser, "poppy");
            assertEquals(400, browser.call("POST /logout", Node.forge(here)).statusCode(), "a former key");
            assertEquals(200, browser.me(here));
            try (Revokd revokd = node.client().build()) {
                String refresh = Node.sign(Map.of("sub", "bob", "sid", idleSession));
                assertEquals(204, browser.call("POST /logout", expired()).statusCode());
                assertEquals(Verdict.REVOKED, revokd.verified(refresh).checkNow());

                assertEquals(401, browser.me(here, revokd.resetPassword("ann", () -> { }).after()), "a password reset");
            }

            here = login(browser, "poppy");
            assertEquals(200, browser.me(here));
            node.kill();
            assertEquals(503, browser.call("POST /password?current=poppy&next=aster", here).statusCode());
            assertEquals(503, browser.call("POST /logout", here).statusCode());
            login(browser, "poppy"); // The failed change has saved nothing.
        }
    }

    @Test
    void theCookieLogoutTakesExpiredTokensAndDeletesThoseOfAFormerKey(@TempDir Path directory) throws IOException {
        try (Node node = Node.with(directory, Program.freePort(), "--no-issuer"); Revokd revokd = node.client().build();
                Program app = compile(COOKIE_APP.formatted(block("java", "verifiedBy")), "jjwt", directory, node)) {
            node.start();
            app.start();
            Browser browser = new Browser(app.port);
            String refresh = Node.sign(Map.of("sub", "bob", "sid", idleSession));

            String formerKey = "access=" + Node.forge(Node.sign()) + "; refresh=" + Node.forge(refresh);
            assertLogout(browser, formerKey, 400, 2);
            assertEquals(Verdict.ACTIVE, revokd.verified(refresh).checkNow());

            assertLogout(browser, "access=" + expired(), 302, 2);
            assertEquals(Verdict.REVOKED, revokd.verified(refresh).checkNow());

            node.kill();
            assertLogout(browser, "access=" + Node.sign(), 503, 0);
        }
    }

    @Test
    void theGuideShowsLinesThatRun() throws IOException {
        String pages = guide + Files.readString(root.resolve("README.md"));
        List<MatchResult> excerpts =
                Pattern.compile("(?s)<!-- from (\\S+) -->\n```java\n(.*?)```").matcher(pages).results().toList();
        assertFalse(excerpts.isEmpty());
        for (MatchResult excerpt : excerpts) {
            String name = excerpt.group(1);
            String source = Files.readString(root.resolve(name.endsWith(".java") ? "tests/src/test/java/" + name
                    : "examples/" + name + "/src/main/java/example/App.java"));
            excerpt.group(2).lines().forEach(line -> assertTrue(source.contains(line.strip()), line));
        }
    }

    /** Returns the guide's first block in this language that has the text. */
    private String block(String language, String text) {
        return Pattern.compile("(?s)```" + language + "\n(.*?)```").matcher(guide).results().map(one -> one.group(1))
                .filter(code -> code.contains(text)).findFirst().orElseThrow();
    }

    /** Returns the program demo.App, with the dependencies of an example. */
    private Program compile(String source, String example, Path directory, Node node) throws IOException {
        Path bin = Path.of(System.getProperty("java.home"), "bin");
        String path = "classes" + File.pathSeparator + root.resolve("examples/" + example + "/target/app.jar");
        Files.writeString(directory.resolve("App.java"), source);
        Program.run(directory, bin.resolve("javac").toString(), "-proc:none", "-parameters", "-cp", path,
                "-d", "classes", "App.java");

        int port = Program.freePort();
        List<String> command = List.of(bin.resolve("java").toString(), "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC",
                "-Dio.github.revokd.internal.failFast=true", "-cp", path, "demo.App",
                "--server.address=127.0.0.1", "--server.port=" + port,
                "--revokd.timeout=120", "--revokd.outage-grace=600"); // for a slow machine
        return new Program(directory, port, command, Map.of("REVOKD_URL", node.url, "JWT_SECRET", Node.SECRET));
    }

    private static String login(Browser browser, String password) {
        HttpResponse<String> response = browser.call("POST /login?user=ann&password=" + password, null);
        assertEquals(200, response.statusCode());
        return response.body();
    }

    private String expired() {
        Instant now = Instant.now();
        return Node.sign(
                Map.of("sub", "bob", "sid", idleSession, "iat", now.minusSeconds(7200), "exp", now.minusSeconds(3600)));
    }

    private static void assertLogout(Browser browser, String cookies, int status, int deleted) {
        HttpResponse<String> response = browser.exchange("POST /logout", "", "Cookie", cookies);
        assertEquals(status, response.statusCode());
        assertEquals(deleted, response.headers().allValues("Set-Cookie").stream()
                .filter(cookie -> cookie.matches("(access|refresh)=;.*")).count(), "deleted cookies");
    }
}
