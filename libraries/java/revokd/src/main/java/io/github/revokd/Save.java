package io.github.revokd;

import java.util.concurrent.CompletionStage;
import java.util.concurrent.Flow;
import java.util.concurrent.Future;
import java.util.stream.Stream;

/** Stores a new password for {@link Revokd#changePassword(String, Save)}. It must have committed when it returns. */
@FunctionalInterface
public interface Save<E extends Exception> {
    void run() throws E;

    /**
     * The compiler picks this type for a lambda that has a result. As a plain Save, one that returns a Mono would
     * compile too, and store nothing. It also picks it for a reference to an overloaded method, so call a void one in
     * a lambda.
     */
    @FunctionalInterface
    interface WithResult<E extends Exception> extends Save<E> {
        Object call() throws E;

        @Override
        default void run() throws E {
            Object result = call();
            boolean pending = Stream.of(Future.class, CompletionStage.class, Flow.Publisher.class, Threads.PUBLISHER)
                    .anyMatch(type -> type != null && type.isInstance(result));
            Settings.require(!pending, "save: is asynchronous: use changePasswordAsync or resetPasswordAsync");
        }
    }
}
