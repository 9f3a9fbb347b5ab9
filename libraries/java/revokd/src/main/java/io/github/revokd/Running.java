package io.github.revokd;

import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Executor;
import java.util.function.Supplier;

/** The writes that have begun or wait for a thread. The threads are daemons, so an exit would lose them. */
final class Running {
    private final Set<Supplier<CompletableFuture<?>>> ends = ConcurrentHashMap.newKeySet();

    <T> T call(Supplier<T> write) {
        return noted(write).get();
    }

    <T> CompletableFuture<T> callAsync(Supplier<T> write, Executor pool) {
        // The caller gets a copy, because a future that is cancelled in the queue would never run, and never end.
        return CompletableFuture.supplyAsync(noted(write), pool).copy();
    }

    /** Waits for those that have begun so far. Each has its own time limit. */
    void await() {
        ends.stream().map(Supplier::get).toList().forEach(CompletableFuture::join);
    }

    /** Until end has completed, await waits for a future of awaited. */
    void add(CompletableFuture<Void> end, Supplier<CompletableFuture<?>> awaited) {
        ends.add(awaited);
        end.thenRun(() -> ends.remove(awaited));
    }

    private <T> Supplier<T> noted(Supplier<T> write) {
        CompletableFuture<Void> end = new CompletableFuture<>();
        add(end, () -> end);
        return () -> {
            try {
                return write.get();
            } finally {
                end.complete(null);
            }
        };
    }
}
