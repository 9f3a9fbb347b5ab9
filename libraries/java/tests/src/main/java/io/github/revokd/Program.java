package io.github.revokd;

import java.io.IOException;
import java.io.UncheckedIOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ThreadLocalRandom;
import java.util.function.BooleanSupplier;

/** A server on loopback, for the tests and the benchmarks. Its output goes to a file in its directory. */
class Program implements AutoCloseable {
    static final long PATIENCE = 300_000; // milliseconds after which a condition has failed, also on a slow machine

    final int port;
    private final ProcessBuilder builder;
    private Process process;

    Program(Path directory, int port, List<String> command, Map<String, String> environment) {
        this.port = port;
        builder = new ProcessBuilder(command).directory(directory.toFile()).redirectErrorStream(true)
                .redirectOutput(directory.resolve(port + ".log").toFile());
        builder.environment().keySet().removeIf(name -> name.startsWith("REVOKD_"));
        builder.environment().putAll(environment);
    }

    static void until(String what, BooleanSupplier condition) {
        // The sleep is the pause between polls.
        for (long deadline = Clock.steady() + PATIENCE; !condition.getAsBoolean(); Clock.sleep(20)) {
            if (Clock.steady() > deadline) {
                throw new AssertionError("waited in vain for " + what);
            }
        }
    }

    /** Returns a port below those that the system gives to connections, so that a node can get it back. */
    static int freePort() {
        while (true) {
            int port = ThreadLocalRandom.current().nextInt(10_000, 30_000);
            try (ServerSocket probe = new ServerSocket(port, 1, InetAddress.getLoopbackAddress())) {
                return probe.getLocalPort();
            } catch (IOException taken) {
                // The next one may be free.
            }
        }
    }

    void start() {
        try {
            process = builder.start();
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
        until("the start of " + builder.command(), () -> {
            if (!process.isAlive()) {
                throw new AssertionError(builder.command() + " has ended:\n" + output());
            }
            return ready();
        });
    }

    boolean ready() {
        try (Socket probe = new Socket(InetAddress.getLoopbackAddress(), port)) {
            return probe.isConnected();
        } catch (IOException notYet) {
            return false;
        }
    }

    String output() {
        try {
            return Files.readString(builder.redirectOutput().file().toPath());
        } catch (IOException error) {
            return error.toString();
        }
    }

    void signal(String name) {
        run(builder.directory().toPath(), "sh", "-c", "kill -" + name + " " + process.pid());
    }

    void kill() {
        if (process != null) {
            process.destroyForcibly().onExit().join();
        }
    }

    @Override
    public void close() {
        kill();
    }

    static void run(Path directory, String... command) {
        try {
            Process process =
                    new ProcessBuilder(command).directory(directory.toFile()).redirectErrorStream(true).start();
            String output = new String(process.getInputStream().readAllBytes(), "UTF-8");
            if (process.onExit().join().exitValue() != 0) {
                throw new AssertionError(List.of(command) + ": " + output);
            }
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
    }
}
