package io.github.revokd;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.revokd.Browser.Login;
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

    /** Takes the place of the last brace of the guide's program. It runs the line that calls the named method. */
    private static final String ADMIN_ROUTE = """
                @PostMapping("/admin")
                void admin(@RequestParam String call, @RequestParam String sub, @RequestParam String next) {
                    switch (call) {
                        %s
                    }
                }
            }
            """;

    /** Goes before the last brace of the guide's program, whose login calls hold when it has verified the password. */
    private static final String HELD_LOGIN = """
                private volatile java.util.concurrent.CompletableFuture<Void> gate;

                private void hold(String password) {
                    if (password.equals("tulip") && gate != null) {
                        System.out.println("a login is held");
                        gate.join();
                    }
                }

                @PostMapping("/gate")
                void gate(@RequestParam boolean open) {
                    if (open) {
                        gate.complete(null);
                    } else {
                        gate = new java.util.concurrent.CompletableFuture<>();
                    }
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
    void theOpeningDoesItsFiveJobsWithoutAKey(@TempDir Path directory) throws IOException {
        String cases = block("java", "unblockUser").replaceAll("(?m)^revokd\\.(\\w+)", "case \"$1\" -> $0");
        String program = block("java", "package demo;").replaceFirst("}\n\\z", "") + ADMIN_ROUTE.formatted(cases);
        try (Node node = Node.with(directory, Program.freePort(), "--no-issuer");
                Program app = compile(program, "servlet", directory, node)) {
            node.start();
            app.start();
            Browser browser = new Browser(app.port);
            Login here = login(browser, "tulip");
            Login there = login(browser, "tulip");
            Program.run(directory, "env", "LAPTOP=" + here.access(), "REFRESH=" + here.refresh(),
                    "PHONE=" + there.access(), "REVOKD_URL=" + node.url, "sh", "-ec",
                    "revokd() { \"$REVOKD_BIN\" \"$@\"; }\n"
                            + block("sh", "revokd doctor").replace(":8080", ":" + app.port));

            here = login(browser, "tulip");
            assertEquals(401, browser.me(here.refresh()), "a refresh token is no access token");
            assertEquals(401, browser.call("POST /refresh?refresh=" + here.access(), null).statusCode());
            assertEquals(204, browser.call("POST /logout", here.access()).statusCode());
            assertRejected(browser, here);
            assertEquals(200, browser.me(there.access()));

            Login stolen = login(browser, "tulip");
            here = Login.of(refresh(browser, Login.of(refresh(browser, stolen))));
            assertEquals(200, browser.me(here.access()));
            assertEquals(401, refresh(browser, stolen).statusCode(), "a reuse");
            assertRejected(browser, here);

            here = login(browser, "tulip");
            assertEquals(403, browser.call("POST /password?current=wrong&next=poppy", here.access()).statusCode());
            assertEquals(200, browser.me(there.access()), "a wrong password logs nobody out");
            assertEquals(200, browser.call("POST /password?current=tulip&next=poppy", here.access()).statusCode());
            assertRejected(browser, there);
            assertEquals(200, browser.me(here.access()));
            here = Login.of(refresh(browser, here));
            assertEquals(401, browser.call("POST /login?user=ann&password=tulip", null).statusCode());

            there = login(browser, "poppy");
            assertEquals(200, browser.call("POST /logout-everywhere", here.access()).statusCode());
            assertRejected(browser, here);
            assertRejected(browser, there);

            here = login(browser, "poppy");
            assertEquals(400, browser.call("POST /logout", Node.forge(here.access())).statusCode(), "a former key");
            assertEquals(200, browser.me(here.access()));
            try (Revokd revokd = node.client().build()) {
                String refresh = Node.sign(Map.of("sub", "bob", "sid", idleSession));
                assertEquals(204, browser.call("POST /logout", expired()).statusCode());
                assertEquals(Verdict.REVOKED, revokd.verified(refresh).checkNow());
            }

            administer(browser, "blockUser");
            assertRejected(browser, here);
            assertRejected(browser, login(browser, "poppy"));
            administer(browser, "unblockUser");
            assertEquals(200, browser.me(here.access()));
            administer(browser, "resetPassword");
            assertRejected(browser, here);

            here = login(browser, "daisy");
            assertEquals(200, browser.me(here.access()));
            node.kill();
            assertEquals(503, browser.call("POST /password?current=daisy&next=aster", here.access()).statusCode());
            assertEquals(503, browser.call("POST /logout", here.access()).statusCode());
            assertEquals(503, refresh(browser, here).statusCode());
            login(browser, "daisy"); // The failed change has saved nothing.
        }
    }

    @Test
    void aLoginThatIsHeldAcrossAChangeFails(@TempDir Path directory) throws IOException {
        String program = block("java", "package demo;").replaceFirst("}\n\\z", "")
                .replaceFirst("verifyPassword\\(user, password\\);", "$0 hold(password);") + HELD_LOGIN;
        try (Node node = Node.with(directory, Program.freePort(), "--no-issuer");
                Program app = compile(program, "servlet", directory, node)) {
            node.start();
            app.start();
            Browser browser = new Browser(app.port);
            String owner = login(browser, "tulip").access();
            assertEquals(200, browser.call("POST /gate?open=false", owner).statusCode());
            var thief = browser.send("POST /login?user=ann&password=tulip", null, null, null);
            Program.until("the login", () -> app.output().contains("a login is held"));

            assertEquals(200, browser.call("POST /password?current=tulip&next=poppy", owner).statusCode());
            Clock.sleep(2000); // The login is to outlast every margin.
            assertEquals(200, browser.call("POST /gate?open=true", owner).statusCode());
            assertEquals(401, thief.join().statusCode(), "the held login with the old password");
            assertEquals(200, browser.me(login(browser, "poppy").access()));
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

    private static Login login(Browser browser, String password) {
        return Login.of(browser.call("POST /login?user=ann&password=" + password, null));
    }

    private static HttpResponse<String> refresh(Browser browser, Login login) {
        return browser.call("POST /refresh?refresh=" + login.refresh(), null);
    }

    private static void administer(Browser browser, String call) {
        String admin = Node.sign(Map.of("type", "access"));
        assertEquals(200, browser.call("POST /admin?sub=ann&next=daisy&call=" + call, admin).statusCode());
    }

    private static void assertRejected(Browser browser, Login login) {
        assertEquals(List.of(401, 401), List.of(browser.me(login.access()), refresh(browser, login).statusCode()));
    }

    private String expired() {
        Instant now = Instant.now();
        return Node.sign(Map.of("sub", "bob", "sid", idleSession, "type", "access",
                "iat", now.minusSeconds(7200), "exp", now.minusSeconds(3600)));
    }

    private static void assertLogout(Browser browser, String cookies, int status, int deleted) {
        HttpResponse<String> response = browser.exchange("POST /logout", "", "Cookie", cookies);
        assertEquals(status, response.statusCode());
        assertEquals(deleted, response.headers().allValues("Set-Cookie").stream()
                .filter(cookie -> cookie.matches("(access|refresh)=;.*")).count(), "deleted cookies");
    }
}
