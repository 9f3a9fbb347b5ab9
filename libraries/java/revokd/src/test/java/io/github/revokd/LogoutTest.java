package io.github.revokd;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.sun.net.httpserver.HttpServer;
import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.function.Consumer;
import java.util.function.Predicate;
import java.util.logging.Logger;
import java.util.logging.SimpleFormatter;
import java.util.logging.StreamHandler;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;

/** What a logout sends, and to which node. */
class LogoutTest {
    private static final String DONE = "{\"outcome\":\"OUTCOME_REVOKED\"}";

    private final List<Map<?, ?>> requests = new CopyOnWriteArrayList<>();
    private final List<HttpServer> stubs = new ArrayList<>();

    @AfterEach
    void stop() {
        stubs.forEach(stub -> stub.stop(0));
    }

    @Test
    void anAddressThatAnswers404FailsTheLogout() throws IOException {
        Revokd revokd = client(120_000, stub(404, "{}", 0));
        var refused = assertThrows(RevokdException.Refused.class, () -> revokd.logout("a.b.c"));
        assertTrue(refused.getMessage().contains("status 404"), refused.getMessage());
        assertEquals(503, refused.status());
        assertEquals(1, requests.size());
    }

    /** Any other write would leave the first node after 300 ms. */
    @Test
    void aNodeThatWaitsIsNotTakenForSilent() throws IOException {
        String waiting = stub(200, DONE, 400);
        client(120_000, waiting).logout("a.b.c"); // loads the classes
        requests.clear();
        client(100, waiting, stub(200, DONE, 0)).logoutEverywhere("a.b.c", "d.e.f");
        assertEquals(List.of(Map.of("token", "a.b.c", "refreshToken", "d.e.f", "scope", "LOGOUT_SCOPE_EVERYWHERE")),
                requests);
    }

    @Test
    void aStatementIsAboutOneToken() {
        Write plain = Write.logout("a.b.c", "d.e.f");
        assertEquals(plain.bodies, plain.verified("g.h.i", null, "").requests());
        assertEquals(List.of(Map.of("token", "a.b.c", "refreshToken", "d.e.f", "refreshTokenVerified", true,
                "scope", "LOGOUT_SCOPE_SESSION")), plain.verified("d.e.f").requests());
        assertEquals(List.of(Map.of("token", "a.b.c", "verified", true), Map.of("token", "d.e.f")),
                Write.revoke(Who.user("ann")).verified("a.b.c").keep("a.b.c", "d.e.f").requests().get(0).get("keeps"));
    }

    @Test
    void anAdapterStatesOnlyInAHeader() throws IOException {
        Map<String, ?> stated = Map.of("token", "a.b.c", "verifiedIfKeyless", true, "refreshToken", "d.e.f");
        client(120_000, stub(200, DONE, 0)).write(Write.of("Logout", stated));
        assertEquals(List.of(Map.of("token", "a.b.c", "refreshToken", "d.e.f")), requests);
        assertEquals("\r\nRevokd-Verified-If-Keyless: token", Statements.toSend(Json.write(stated)).header());
    }

    @Test
    void aRefusedRequestIsNotRepeatedWithoutItsStatement() throws IOException {
        String malformed = Json.write(Map.of("code", "invalid_argument",
                "details", List.of(Map.of("debug", Map.of("kind", "malformed", "field", "body")))));
        Revokd revokd = client(120_000, stub(400, malformed, 0));
        assertThrows(RevokdException.Refused.class, revokd.verified("a.b.c")::logout);
        assertEquals(List.of(true), requests.stream().map(request -> request.get("verified")).toList());
    }

    @Test
    void aMisspelledReasonIsLeftOut() {
        Write write = Write.logout("a.b.c", null);
        assertEquals("REASON_PASSWORD_CHANGED", write.reason("password_changed").bodies.get(0).get("reason"));
        assertEquals(write.bodies, write.reason("pasword").reason((String) null).bodies);
    }

    /** The response shows users only publicMessage, so the cause, such as a wrong key, must be in the log. */
    @Test
    void aRefusalIsLogged() throws IOException {
        Revokd revokd = client(120_000, stub(400, "{\"code\":\"invalid_argument\",\"message\":\"bad signature\"}", 0));
        String log = log(() -> assertThrows(RevokdException.Refused.class, () -> revokd.logout("a.b.c")));
        assertTrue(log.contains("bad signature"), log);
    }

    @Test
    void aProcessThatHasNeverCheckedWarnsOnce() throws IOException {
        try (FakeNode node = new FakeNode()) {
            Predicate<Consumer<Revokd>> warns = call -> {
                try (Revokd revokd = client(120_000, node.address())) {
                    return log(() -> call.accept(revokd)).contains("has never checked one");
                }
            };
            Unchecked.QUIET.set(false);
            assertFalse(warns.test(revokd -> revokd.logoutUser("ann")));
            assertTrue(warns.test(revokd -> revokd.logout("a.b.c")));
            assertFalse(warns.test(revokd -> revokd.logout("a.b.c")));
            Unchecked.QUIET.set(false);
            assertFalse(warns.test(revokd -> revokd.allow("a.b.c")));
            assertFalse(warns.test(revokd -> revokd.logout("a.b.c")));
        }
    }

    /** An interrupt closes the socket of a virtual thread. Here the first node cuts the call instead. */
    @ParameterizedTest
    @CsvSource({"true", "false"})
    void anInterruptEndsNoLogout(boolean before) throws IOException {
        Thread caller = Thread.currentThread();
        String cutting = stub(200, DONE, 0);
        stubs.get(0).createContext(Writes.SERVICE + "Logout", call -> {
            if (!before) {
                caller.interrupt();
            }
            call.close();
        });
        Revokd revokd = client(120_000, cutting, stub(200, DONE, 0));
        if (before) {
            caller.interrupt();
        }
        try {
            assertEquals("revoked", revokd.logout("a.b.c").outcome());
        } finally {
            assertTrue(Thread.interrupted());
        }
    }

    @Test
    void aCancelledFutureEndsNoLogout() throws IOException {
        try (Revokd revokd = client(120_000, stub(503, "{}", 50), stub(200, DONE, 0))) {
            revokd.writeAsync(Write.logout("a.b.c", null)).cancel(true);
        }
        assertEquals(2, requests.size());
    }

    private static String log(Runnable call) {
        var text = new ByteArrayOutputStream();
        var handler = new StreamHandler(text, new SimpleFormatter());
        Logger logger = Logger.getLogger("revokd");
        logger.addHandler(handler);
        try {
            call.run();
        } finally {
            logger.removeHandler(handler);
            handler.close();
        }
        return text.toString(UTF_8);
    }

    private Revokd client(long timeout, String... nodes) {
        return Revokd.builder().url("http://" + String.join(",", nodes)).timeout(Duration.ofMillis(timeout)).build();
    }

    private String stub(int status, String answer, long delay) throws IOException {
        HttpServer stub = HttpServer.create(new InetSocketAddress("127.0.0.1", 0), 1);
        stub.createContext(Writes.SERVICE, call -> {
            requests.add(Json.object(new String(call.getRequestBody().readAllBytes(), UTF_8)));
            Clock.sleep(delay);
            call.sendResponseHeaders(status, answer.length());
            call.getResponseBody().write(answer.getBytes(UTF_8));
            call.close();
        });
        stub.start();
        stubs.add(stub);
        return "127.0.0.1:" + stub.getAddress().getPort();
    }
}
