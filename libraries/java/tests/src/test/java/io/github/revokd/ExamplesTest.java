package io.github.revokd;

import static io.github.revokd.Program.until;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.revokd.Browser.Login;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.net.Socket;
import java.net.http.HttpResponse;
import java.nio.file.Path;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

/** Each example in a JVM of its own. With -Dvirtual=JDK, servlets run in virtual threads on a single carrier. */
class ExamplesTest {
    private Browser browser;

    @ParameterizedTest
    @ValueSource(strings = {"servlet", "webflux", "jjwt"})
    void story(String name, @TempDir Path directory) throws IOException {
        try (Node node = Node.with(directory, Program.freePort(), "--no-issuer"); Socket dead = new Socket()) {
            dead.bind(new InetSocketAddress("127.0.0.1", 0)); // The first address refuses every connection.
            String url = "http://127.0.0.1:" + dead.getLocalPort() + ",127.0.0.1:" + node.port;
            try (Program app = example(name, directory, url)) {
                app.start();
                browser = new Browser(app.port);
                try {
                    if (name.equals("jjwt")) {
                        signInAndCors(browser.login("ann", "tulip").access(), 503);
                    }
                    withoutAnyNode(node);
                    renewal(!name.equals("jjwt"));
                    forgedTokens();
                    Login loggedOut = logout(node);
                    if (name.equals("jjwt")) {
                        signInAndCors(loggedOut.access(), 401);
                    } else {
                        inferredLogout();
                    }
                    silentNode(node);
                    deadNode(node, loggedOut);
                    changedPassword();
                    deletedUser();
                } finally {
                    System.out.println(app.output()); // The check shows it after a failure.
                }
            }
        }
    }

    private void withoutAnyNode(Node node) {
        Login ann = browser.login("ann", "tulip");
        HttpResponse<String> refused = browser.call("GET /me", ann.access());
        assertEquals(503, refused.statusCode());
        assertFalse(refused.body().contains("127.0.0.1"), "the user must not see the nodes");
        assertEquals(401, browser.me(null));
        assertEquals(401, browser.me(ann.access() + "x"));
        assertEquals(401, browser.me(ann.refresh()));
        node.start();
        until("the first verdict", () -> browser.me(ann.access()) == 200);
    }

    /** A page sends its old token with every request, also with the next login. */
    private void signInAndCors(String rejected, int status) {
        Map<String, ?> form = Map.of("username", "ann", "password", "tulip");
        assertEquals(200, browser.send("POST /login", rejected, form, null).join().statusCode());
        HttpResponse<String> refused = browser.call("GET /me", rejected);
        assertEquals(status, refused.statusCode());
        assertEquals(List.of(Browser.ORIGIN), refused.headers().allValues("Access-Control-Allow-Origin"));
    }

    private void renewal(boolean rotates) {
        Login first = browser.login("ann", "tulip");
        assertEquals(401, browser.renew(new Login(null, first.access())).statusCode());
        Login second = Login.of(browser.renew(first));
        assertEquals(200, browser.me(second.access()));
        Login third = Login.of(browser.renew(second));
        assertEquals(200, browser.me(third.access()));
        if (rotates) {
            assertEquals(401, browser.renew(first).statusCode(), "a spent token comes back");
            assertEquals(401, browser.me(third.access()));
            assertEquals(401, browser.renew(third).statusCode());
        }
    }

    /** The node has no key, so only the example's verifier stands between a stranger and these routes. */
    private void forgedTokens() {
        Login here = browser.login("ann", "tulip");
        Login there = browser.login("ann", "tulip");
        Login forged = new Login(Node.forge(here.access()), Node.forge(here.refresh()));
        assertEquals(401, browser.renew(forged).statusCode());
        for (String route : List.of("POST /logout-here", "POST /logout-everywhere", "POST /password")) {
            assertEquals(401, browser.send(route, forged.access(), Map.of("password", "x"), null).join().statusCode());
        }
        browser.call("POST /logout", forged.access());
        assertEquals(List.of(200, 200), List.of(browser.me(here.access()), browser.me(there.access())));
        assertEquals(200, browser.renew(here).statusCode());
    }

    private Login logout(Node node) {
        Login here = browser.login("ann", "tulip");
        Login there = browser.login("ann", "tulip");
        assertEquals(List.of(200, 200), List.of(browser.me(here.access()), browser.me(there.access())));
        assertEquals(200, browser.call("POST /logout-here", here.access()).statusCode());
        HttpResponse<String> refused = browser.call("GET /me", here.access());
        assertEquals(401, refused.statusCode());
        assertTrue(refused.headers().firstValue("WWW-Authenticate").get().contains("invalid_token"));
        assertEquals(401, browser.renew(here).statusCode());
        assertEquals(503, browser.me(there.access(), "x".repeat(3000)), "the header reaches the library");
        try (Revokd other = node.client().build()) {
            assertEquals(200, browser.me(there.access(), other.revokeUser("nobody").after()));
            other.write(Write.tokens(there.access()).verified(there.access()));
            assertEquals(401, browser.me(there.access()), "after the logout of another process");
        }
        return here;
    }

    private void inferredLogout() {
        Login login = browser.login("ann", "tulip");
        assertEquals(302, browser.call("POST /logout", login.access()).statusCode());
        assertEquals(List.of(401, 401), List.of(browser.me(login.access()), browser.renew(login).statusCode()));
    }

    /** WebFlux has one event loop here. A check that blocked it would keep the logins waiting. */
    private void silentNode(Node node) {
        String token = browser.login("ann", "tulip").access();
        node.signal("STOP");
        CompletableFuture<HttpResponse<String>> waiting = browser.send("GET /me", token, null, null);
        for (int i = 0; i < 10; i++) {
            browser.login("bob", "daisy");
        }
        assertFalse(waiting.isDone());
        node.signal("CONT");
        until("the node", () -> waiting.isDone() && browser.me(token) == 200);
    }

    private void deadNode(Node node, Login loggedOut) {
        Login known = browser.login("ann", "tulip");
        Login unknown = browser.login("ann", "tulip");
        assertEquals(200, browser.me(known.access()));
        node.kill();
        assertEquals(200, browser.me(known.access()));
        assertEquals(503, browser.me(unknown.access()));
        assertEquals(503, browser.renew(known).statusCode());
        assertEquals(503, browser.call("POST /logout-here", known.access()).statusCode());
        node.start();
        until("the node", () -> browser.me(unknown.access()) == 200);
        assertEquals(401, browser.me(loggedOut.access()));
    }

    private void changedPassword() {
        Login here = browser.login("ann", "tulip");
        Login there = browser.login("ann", "tulip");
        assertEquals(200, browser.me(there.access()));
        Map<String, ?> form = Map.of("password", "poppy");
        assertEquals(200, browser.send("POST /password", here.access(), form, null).join().statusCode());
        assertEquals(200, browser.me(browser.login("ann", "poppy").access()));
        assertEquals(List.of(401, 401), List.of(browser.me(there.access()), browser.renew(there).statusCode()));
        assertEquals(200, browser.me(here.access()));
        Login renewed = Login.of(browser.renew(here));
        assertEquals(200, browser.call("POST /logout-everywhere", renewed.access()).statusCode());
        assertEquals(200, browser.me(browser.login("ann", "poppy").access()));
        assertEquals(List.of(401, 401), List.of(browser.me(renewed.access()), browser.renew(renewed).statusCode()));
    }

    private void deletedUser() {
        assertEquals(200, browser.call("DELETE /me", browser.login("bob", "daisy").access()).statusCode());
        assertEquals(401, browser.me(browser.login("bob", "daisy").access()));
    }

    private static Program example(String name, Path directory, String url) {
        int port = Program.freePort();
        String virtual = System.getProperty("virtual");
        List<String> command = List.of(
                Path.of(virtual == null ? System.getProperty("java.home") : virtual, "bin", "java").toString(),
                "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Dreactor.netty.ioWorkerCount=1",
                "-Djdk.virtualThreadScheduler.parallelism=1", "-Djdk.virtualThreadScheduler.maxPoolSize=1",
                "-Dio.github.revokd.internal.failFast=true", // Each outage would be young for the long timeout.
                "-jar", Path.of(System.getProperty("examples"), name, "target", "app.jar").toString(),
                "--server.address=127.0.0.1", "--server.port=" + port,
                "--spring.threads.virtual.enabled=" + (virtual != null),
                "--revokd.timeout=120", "--revokd.outage-grace=600", "--revokd.remember=10"); // for a slow machine
        return new Program(directory, port, command, Map.of("REVOKD_URL", url, "JWT_SECRET", Node.SECRET));
    }
}
