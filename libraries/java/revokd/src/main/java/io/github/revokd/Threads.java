package io.github.revokd;

import java.util.concurrent.ArrayBlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.Executor;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.ThreadPoolExecutor;
import java.util.concurrent.TimeUnit;

/** The library's threads. None keeps the JVM alive, and an idle one ends by itself. */
final class Threads {
    static final Class<?> PUBLISHER = find("org.reactivestreams.Publisher");

    private static final int MAX_IN_POOL = 64;
    private static final Class<?> NON_BLOCKING = find("reactor.core.scheduler.NonBlocking");
    private static final Class<?> EVENT_LOOP = find("io.netty.channel.EventLoop");
    private static final Class<?> EXECUTORS = find("io.netty.util.internal.ThreadExecutorMap");

    private Threads() { }

    /** Reports whether Reactor or Netty, if the application has them, runs an event loop in this thread. */
    static boolean onEventLoop() {
        try {
            return NON_BLOCKING != null && NON_BLOCKING.isInstance(Thread.currentThread()) || EXECUTORS != null
                    && EVENT_LOOP != null && EVENT_LOOP.isInstance(EXECUTORS.getMethod("currentExecutor").invoke(null));
        } catch (ReflectiveOperationException otherNetty) {
            return false;
        }
    }

    static Thread daemon(Runnable task, String name) {
        Thread thread = new Thread(null, task, name, 0, false); // It inherits nothing from the request that starts it.
        thread.setDaemon(true);
        return thread;
    }

    static Executor pool(String name) {
        ThreadPoolExecutor pool = new ThreadPoolExecutor(MAX_IN_POOL, MAX_IN_POOL, 10, TimeUnit.SECONDS,
                new LinkedBlockingQueue<>(), task -> daemon(task, name));
        pool.allowCoreThreadTimeOut(true);
        return pool;
    }

    /** Returns one thread for a task that is submitted again and again. At most one more run of it waits. */
    static Executor coalescing(String name) {
        return new ThreadPoolExecutor(0, 1, 10, TimeUnit.SECONDS, new ArrayBlockingQueue<>(1),
                task -> daemon(task, name), new ThreadPoolExecutor.DiscardPolicy());
    }

    /** Ends the idle threads of a pool now, and later ones as soon as they are idle. */
    static void retire(Executor pool) {
        if (pool instanceof ThreadPoolExecutor threads) {
            threads.setKeepAliveTime(1, TimeUnit.MILLISECONDS);
        }
    }

    /** Is join, but throws what the future has failed with, as a direct call would. */
    static <T> T join(CompletableFuture<T> future) {
        try {
            return future.join();
        } catch (CompletionException failed) {
            if (failed.getCause() instanceof Error error) {
                throw error;
            }
            throw failed.getCause() instanceof RuntimeException error ? error : failed;
        }
    }

    private static Class<?> find(String name) {
        try {
            return Class.forName(name, false, Threads.class.getClassLoader());
        } catch (ClassNotFoundException | LinkageError absent) {
            return null;
        }
    }
}
