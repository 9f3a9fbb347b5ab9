package io.github.revokd;

import static java.util.concurrent.CompletableFuture.completedFuture;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTimeoutPreemptively;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.SubmissionPublisher;
import java.util.concurrent.TimeUnit;
import java.util.stream.IntStream;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;

/** The requests of a password change, and where the application's function runs among them. */
class PasswordChangeTest {
    private static final String REASON = "REASON_PASSWORD_CHANGED";
    private static final Map<String, ?> CHANGE =
            Map.of("token", "a.b.c", "scope", "LOGOUT_SCOPE_OTHER_DEVICES", "reason", REASON);

    private final FakeNode node = new FakeNode();
    private final BlockingQueue<CompletableFuture<Void>> timers = new LinkedBlockingQueue<>();
    private volatile boolean timeStands;
    private final Revokd revokd = Revokd.builder().url("http://" + node.address()).timeout(Duration.ofSeconds(60))
            .follow(false).build(new Clock(Clock::steady, System::currentTimeMillis, this::timer));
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
            while (node.writes.size() < 4) {
                Thread.sleep(5); // Nothing else tells the end, because the future is cancelled.
            }
        });
        assertSteps(CHANGE);
    }

    @Test
    void anInterruptSkipsNoStep() throws InterruptedException {
        timeStands = true;
        Thread caller = new Thread(() -> revokd.changePassword("a.b.c", this::save));
        caller.start();
        CompletableFuture<Void> margin = nextTimer();
        caller.interrupt();
        caller.join(100);
        assertEquals(3, node.writes.size(), "steps before the end of the margin");
        margin.complete(null);
        caller.join();
        assertSteps(CHANGE);
    }

    @Test
    void theMarginsOfManyChangesOverlap() throws InterruptedException {
        timeStands = true;
        var changes = IntStream.range(0, 100) // more than a pool has threads
                .mapToObj(user -> revokd.resetPasswordAsync("user " + user, this::saveAsync)).toList();
        List<CompletableFuture<Void>> margins = new ArrayList<>();
        while (margins.size() < changes.size()) {
            margins.add(nextTimer());
        }
        margins.forEach(margin -> margin.complete(null));
        changes.forEach(CompletableFuture::join);
    }

    @Test
    void closeWaitsForSaveTheMarginAndTheSecondLogout() throws InterruptedException {
        timeStands = true;
        CompletableFuture<Void> saving = new CompletableFuture<>();
        revokd.changePasswordAsync("a.b.c", () -> saveAsync().thenCompose(any -> saving));
        Thread closer = new Thread(revokd::close);
        closer.start();
        CompletableFuture<Void> patience = nextTimer();
        saving.complete(null);
        CompletableFuture<Void> margin = nextTimer();
        patience.complete(null);
        closer.join(100);
        assertTrue(closer.isAlive(), "close has returned in the margin");
        margin.complete(null);
        closer.join();
        assertSteps(CHANGE);
    }

    @Test
    void closeGivesUpOnASaveThatCallsItAndTheChangeGoesOn() {
        revokd.changePassword("a.b.c", () -> {
            revokd.close();
            save();
        });
        assertSteps(CHANGE);
    }

    @Test
    void theClockOfTheTestDoubleHasNoMargin() {
        assertTrue(Settings.withoutUrl().clock().after(60_000).isDone());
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

    private CompletableFuture<Void> timer(long millis) {
        if (millis == 1000) {
            node.writes.add("a second");
        }
        CompletableFuture<Void> timer = timeStands ? new CompletableFuture<>() : completedFuture(null);
        timers.add(timer);
        return timer;
    }

    private CompletableFuture<Void> nextTimer() throws InterruptedException {
        return Objects.requireNonNull(timers.poll(60, TimeUnit.SECONDS), "nothing waits");
    }

    private void save() {
        node.writes.add("saved");
    }

    private CompletableFuture<Void> saveAsync() {
        return CompletableFuture.runAsync(this::save);
    }

    private void assertSteps(Map<String, ?> logout) {
        assertEquals(List.of(with(logout, "noWait", true), "saved", "a second", logout), node.writes.stream()
                .map(step -> step.startsWith("Logout ") ? Json.object(step.split(" ", 2)[1]) : step).toList());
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
