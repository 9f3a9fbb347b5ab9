package io.github.revokd;

import java.util.List;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Executor;
import java.util.function.Supplier;

/** The writes that have begun or wait for a thread. The threads are daemons, so an exit would lose them. */
final class Running {
    private final Set<CompletableFuture<Void>> ends = ConcurrentHashMap.newKeySet();

    <T> T call(Supplier<T> write) {
        return noted(write).get();
    }

    <T> CompletableFuture<T> callAsync(Supplier<T> write, Executor pool) {
        // The caller gets a copy, because a future that is cancelled in the queue would never run, and never end.
        return CompletableFuture.supplyAsync(noted(write), pool).copy();
    }

    /** Waits for those that have begun so far. Each has its own time limit. */
    void await() {
        List.copyOf(ends).forEach(CompletableFuture::join);
    }

    private <T> Supplier<T> noted(Supplier<T> write) {
        CompletableFuture<Void> end = new CompletableFuture<>();
        ends.add(end);
        return () -> {
            try {
                return write.get();
            } finally {
                ends.remove(end);
                end.complete(null);
            }
        };
    }
}
