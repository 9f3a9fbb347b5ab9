package io.github.revokd;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTimeoutPreemptively;

import java.io.IOException;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.SubmissionPublisher;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;

/** The requests of a password change, and where the application's function runs among them. */
class PasswordChangeTest {
    private static final String REASON = "REASON_PASSWORD_CHANGED";
    private static final Map<String, ?> CHANGE =
            Map.of("token", "a.b.c", "scope", "LOGOUT_SCOPE_OTHER_DEVICES", "reason", REASON);

    private final FakeNode node = new FakeNode();
    private final Revokd revokd = Revokd.builder().url("http://" + node.address()).timeout(Duration.ofSeconds(60))
            .follow(false).build(new Clock());
    private final IOException failure = new IOException("the database is gone");

    PasswordChangeTest() throws IOException { }

    @AfterEach
    void stop() {
        revokd.close();
        node.close();
    }

    @Test
    void onlyTheLogoutAfterTheSaveWaits() {
        revokd.changePassword("a.b.c", this::save);
        assertSteps(CHANGE);
        revokd.changePasswordAsync("a.b.c", "d.e.f", this::saveAsync).join();
        assertSteps(with(CHANGE, "refreshToken", "d.e.f"));
        revokd.verified("a.b.c").changePassword(() -> node.writes.add("saved"));
        assertSteps(with(CHANGE, "verified", true));
        revokd.changePassword(Write.logoutOtherDevices("a.b.c", null).reason(Reason.LOGOUT), this::save);
        assertSteps(with(CHANGE, "reason", "REASON_LOGOUT"));

        var reset = Map.of("who", Map.of("user", "ann"), "scope", "LOGOUT_SCOPE_EVERYWHERE", "reason", REASON);
        revokd.resetPassword("ann", this::save);
        assertSteps(reset);
        revokd.resetPasswordAsync("ann", this::saveAsync).join();
        assertSteps(reset);
    }

    @Test
    void nothingIsSavedIfTheFirstLogoutFails() {
        node.confirms = false;
        assertThrows(RevokdException.Unavailable.class, () -> revokd.changePassword("a.b.c", this::save));
        assertInstanceOf(RevokdException.Unavailable.class,
                causeOf(revokd.changePasswordAsync("a.b.c", this::saveAsync)));
        assertEquals(-1, node.writes.indexOf("saved"));
    }

    @Test
    void theExceptionOfSaveFollowsTheSecondLogoutAndHidesItsError() {
        for (boolean confirms : List.of(true, false)) {
            Save<IOException> failing = () -> {
                save();
                node.confirms = confirms;
                throw failure;
            };
            assertSame(failure, assertThrows(IOException.class, () -> revokd.changePassword("a.b.c", failing)));
            assertSteps(CHANGE);

            node.confirms = true;
            assertSame(failure, causeOf(revokd.changePasswordAsync("a.b.c", () -> {
                save();
                node.confirms = confirms;
                return CompletableFuture.failedStage(failure);
            })));
            assertSteps(CHANGE);
        }
    }

    @Test
    void theErrorOfTheSecondLogoutReachesTheCaller() {
        assertThrows(RevokdException.Unavailable.class, () -> revokd.resetPassword("ann", () -> node.confirms = false));
        node.confirms = true;
        assertInstanceOf(RevokdException.Unavailable.class, causeOf(
                revokd.resetPasswordAsync("ann", () -> saveAsync().thenRun(() -> node.confirms = false))));
    }

    @Test
    void cancellingSkipsNoStep() {
        node.writeGate = new CompletableFuture<>();
        revokd.changePasswordAsync("a.b.c", this::saveAsync).cancel(true);
        node.writeGate.complete(null);
        assertTimeoutPreemptively(Duration.ofSeconds(60), () -> {
            while (node.writes.size() < 3) {
                Thread.sleep(5); // Nothing else tells the end, because the future is cancelled.
            }
        });
        assertSteps(CHANGE);
    }

    @Test
    void aSaveThatWouldBeSkippedFails() {
        assertThrows(NullPointerException.class, () -> revokd.resetPassword("ann", null));
        assertThrows(NullPointerException.class, () -> revokd.resetPasswordAsync("ann", null));
        assertThrows(IllegalArgumentException.class, () -> revokd.changePassword(Write.tokens("a.b.c"), this::save));
        assertThrows(IllegalArgumentException.class,
                () -> revokd.changePassword(Write.logout("a.b.c", null), this::save));
        assertEquals(List.of(), node.writes);

        assertThrows(IllegalArgumentException.class, () -> revokd.changePassword("a.b.c", this::saveAsync));
        assertThrows(IllegalArgumentException.class,
                () -> revokd.verified("a.b.c").changePassword(() -> new SubmissionPublisher<>()));
    }

    private void save() {
        node.writes.add("saved");
    }

    private CompletableFuture<Void> saveAsync() {
        return CompletableFuture.runAsync(this::save);
    }

    private void assertSteps(Map<String, ?> logout) {
        assertEquals(List.of(with(logout, "noWait", true), "saved", logout), node.writes.stream()
                .map(step -> step.equals("saved") ? step : Json.object(step.replaceFirst("^Logout ", ""))).toList());
        node.writes.clear();
    }

    private static Throwable causeOf(CompletableFuture<?> call) {
        return assertThrows(CompletionException.class, call::join).getCause();
    }

    private static Map<String, ?> with(Map<String, ?> request, String name, Object value) {
        Map<String, Object> more = new HashMap<>(request);
        more.put(name, value);
        return more;
    }
}
