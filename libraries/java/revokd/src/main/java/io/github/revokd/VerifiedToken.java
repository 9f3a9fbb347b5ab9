package io.github.revokd;

import java.time.Duration;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionStage;
import java.util.function.Supplier;

/**
 * A token whose signature the application has verified, from {@link Revokd#verified}. Each method is that of
 * {@link Revokd}, but the node needs no key. For a refresh token beside it, and for other writes and their futures, use
 * {@link Write#verified}.
 */
public final class VerifiedToken {
    private final Revokd revokd;
    private final String token;

    VerifiedToken(Revokd revokd, String token) {
        this.revokd = revokd;
        this.token = token;
    }

    public Receipt logout() {
        return revokd.write(Write.logout(token, null).verified(token));
    }

    public Receipt logoutEverywhere() {
        return revokd.write(Write.logoutEverywhere(token, null).verified(token));
    }

    public Receipt logoutOtherDevices() {
        return revokd.write(otherDevices());
    }

    public <E extends Exception> Receipt changePassword(Save<E> save) throws E {
        return revokd.changePassword(otherDevices(), save);
    }

    public <E extends Exception> Receipt changePassword(Save.WithResult<E> save) throws E {
        return revokd.changePassword(otherDevices(), save);
    }

    public CompletableFuture<Receipt> changePasswordAsync(Supplier<? extends CompletionStage<?>> save) {
        return revokd.changePasswordAsync(otherDevices(), save);
    }

    public void allowNow() {
        checkNow().allow();
    }

    public Verdict checkNow() {
        return revokd.core().renewals.check(Key.ofToken(token), true);
    }

    public CompletableFuture<Verdict> checkNowAsync() {
        return CompletableFuture.supplyAsync(this::checkNow, revokd.core().renewalPool);
    }

    public Next rotate() {
        return rotate(Revokd.GRACE);
    }

    /** Is rotate with the rotation's grace, from 1 second to 400 days. */
    public Next rotate(Duration grace) {
        return revokd.spend(Key.ofToken(token), true, grace);
    }

    public CompletableFuture<Next> rotateAsync() {
        return rotateAsync(Revokd.GRACE);
    }

    public CompletableFuture<Next> rotateAsync(Duration grace) {
        Core core = revokd.core();
        return core.running.callAsync(() -> rotate(grace), core.renewalPool);
    }

    private Write otherDevices() {
        return Write.logoutOtherDevices(token, null).verified(token);
    }
}
