package io.github.revokd;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.io.File;
import java.io.IOException;
import java.net.URI;
import java.nio.file.Path;
import java.time.Duration;
import java.time.Instant;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicReference;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

/** A login that has read the old password, and signs its token after the new one is saved. The node is real. */
class LoginInFlightTest {
    @TempDir
    static Path directory;
    private static Node node;
    private static Revokd revokd;

    /** Ends as soon as it has saved, without closing its client. */
    static final class Script {
        public static void main(String[] arguments) {
            CompletableFuture<Void> saving = new CompletableFuture<>();
            Revokd.builder().url(arguments[0]).timeout(Duration.ofSeconds(60)).build()
                    .resetPasswordAsync("script", () -> {
                        System.out.print(Instant.now());
                        saving.complete(null);
                        return saving;
                    });
            saving.join();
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
        revokd.close();
        node.close();
    }

    @ParameterizedTest
    @ValueSource(strings = {"change", "changeAsync", "reset", "resetAsync", "interrupted"})
    void itIsRevokedIfItTookUpToASecond(String call) {
        String own = Node.sign(Map.of("sub", call));
        AtomicReference<Instant> saved = new AtomicReference<>();
        Runnable save = () -> saved.set(Instant.now());
        switch (call) {
            case "change" -> revokd.changePassword(own, save::run);
            case "changeAsync" -> revokd.changePasswordAsync(own, () -> CompletableFuture.runAsync(save)).join();
            case "reset" -> revokd.resetPassword(call, save::run);
            case "resetAsync" -> revokd.resetPasswordAsync(call, () -> CompletableFuture.runAsync(save)).join();
            default -> revokd.resetPassword(call, () -> {
                save.run();
                Thread.currentThread().interrupt();
            });
        }
        String next = Node.sign(Map.of("sub", call));

        assertEquals(call.equals("interrupted"), Thread.interrupted(), "the interrupt");
        assertEquals(Verdict.REVOKED, revokd.check(slowLogin(call, saved.get())), "the login in flight");
        assertEquals(Verdict.ACTIVE, revokd.check(next), "a login right after the call");
        assertEquals(call.startsWith("change") ? Verdict.ACTIVE : Verdict.REVOKED, revokd.check(own), "the caller");
    }

    @Test
    void theExitOfTheJvmWaitsForTheSecondLogout() throws IOException {
        String path = origin(Script.class) + File.pathSeparator + origin(Revokd.class);
        Process script = new ProcessBuilder(Path.of(System.getProperty("java.home"), "bin", "java").toString(),
                "-cp", path, Script.class.getName(), node.url).redirectError(ProcessBuilder.Redirect.DISCARD).start();
        Instant saved = Instant.parse(new String(script.getInputStream().readAllBytes(), "UTF-8"));
        assertEquals(Verdict.REVOKED, revokd.check(slowLogin("script", saved)));
    }

    private static String slowLogin(String user, Instant saved) {
        return Node.sign(Map.of("sub", user, "iat", saved.plusSeconds(1)));
    }

    private static String origin(Class<?> type) {
        return Path.of(URI.create(type.getProtectionDomain().getCodeSource().getLocation().toString())).toString();
    }
}
