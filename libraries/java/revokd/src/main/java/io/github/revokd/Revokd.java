package io.github.revokd;

import java.nio.file.Path;
import java.time.Duration;
import java.util.EnumMap;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionStage;
import java.util.concurrent.atomic.LongAdder;
import java.util.function.Supplier;
import javax.net.ssl.KeyManager;

/**
 * A client for all threads of a process. It asks a node once about each token, until it has loaded the
 * {@linkplain Builder#filter filter}. It connects with its first call.
 *
 * <p>A check sees every write that had returned before it began, in any process, unless no address has a quorum.
 *
 * <p><b>No check verifies a signature.</b> Check only tokens that your framework has verified.
 *
 * <p>The methods that end in Async never block. Their futures may complete in a thread of the library, so what follows
 * them must not block either. A parameter named after takes the header Revokd-After of the request, or null: the
 * verdict then includes the write that the header stands for.
 */
public final class Revokd implements AutoCloseable {
    /** The name of the header that carries {@link Receipt#after}. */
    public static final String AFTER = "Revokd-After";

    static final Duration GRACE = Duration.ofSeconds(30);

    private static final long MAX_GRACE = 400 * 86_400; // in seconds

    final Core own;

    private final boolean wantsFilter;
    private Core inTest; // for the latest stand-in of all clients

    /** Stops watching when it is closed. */
    public interface Watch extends AutoCloseable {
        @Override
        void close();
    }

    private Revokd(Settings settings, Filter.Mode filter) {
        own = new Core(settings);
        wantsFilter = filter == Filter.Mode.ON;
    }

    public static Builder builder() {
        return new Builder();
    }

    /** Returns if a verified token still counts. Throws Revoked, Expired or Unknown of {@link RevokdException}. */
    public void allow(String token) {
        check(token, null).allow();
    }

    public void allow(String token, String after) {
        check(token, after).allow();
    }

    public CompletableFuture<Void> allowAsync(String token) {
        return allowAsync(token, null);
    }

    public CompletableFuture<Void> allowAsync(String token, String after) {
        return checkAsync(token, after).thenAccept(Verdict::allow);
    }

    /** Returns the verdict about a verified token. */
    public Verdict check(String token) {
        return check(token, null);
    }

    public Verdict check(String token, String after) {
        Key key = Key.ofToken(token);
        Verdict verdict = recall(key, after);
        return verdict == null ? Threads.join(ask(key, after, true, true)) : verdict;
    }

    public CompletableFuture<Verdict> checkAsync(String token, String after) {
        return check(Key.ofToken(token), after, false, true);
    }

    /** Is allow for a token whose text cannot be had. keyId is the kid of its header, or null. */
    public void allowClaims(Map<String, ?> claims, String keyId, String after) {
        checkClaims(claims, keyId, after).allow();
    }

    /** Is check for a token whose text cannot be had. keyId is the kid of its header, or null. */
    public Verdict checkClaims(Map<String, ?> claims, String keyId, String after) {
        return Threads.join(checkClaims(claims, keyId, after, true));
    }

    public CompletableFuture<Verdict> checkClaimsAsync(Map<String, ?> claims, String keyId, String after) {
        return checkClaims(claims, keyId, after, false);
    }

    /**
     * States that you have verified the signature of a token, so that the node needs no key to log it out or to renew
     * it. With a token that your verifier has not accepted, anybody could log anybody out.
     */
    public VerifiedToken verified(String token) {
        return new VerifiedToken(this, token);
    }

    /**
     * Is allow for a renewal without rotation. The node asks the voters first, so the verdict includes every write that
     * a majority had confirmed before the call. The node gets the whole token, and verifies it.
     */
    public void allowNow(String token) {
        checkNow(token).allow();
    }

    public Verdict checkNow(String token) {
        return core().renewals.check(Key.ofToken(token), false);
    }

    public CompletableFuture<Verdict> checkNowAsync(String token) {
        return CompletableFuture.supplyAsync(() -> checkNow(token), core().renewalPool);
    }

    /**
     * Spends a refresh token, and returns the claims for the new tokens. Callers within 30 seconds all get the same.
     * Throws Reused, Revoked, Expired or Unknown of {@link RevokdException}. The caller tells refresh tokens apart.
     */
    public Next rotate(String token) {
        return rotate(token, GRACE);
    }

    /** Is rotate with the rotation's grace, from 1 second to 400 days, in place of the 30 seconds. */
    public Next rotate(String token, Duration grace) {
        return spend(Key.ofToken(token), false, grace);
    }

    /** Is rotate for a verified token that the node cannot read. keyId is the kid of its header, or null. */
    public Next rotateClaims(Map<String, ?> claims, String keyId, Duration grace) {
        return spend(Key.ofClaims(claims, keyId), false, grace);
    }

    public CompletableFuture<Next> rotateAsync(String token) {
        return rotateAsync(token, GRACE);
    }

    public CompletableFuture<Next> rotateAsync(String token, Duration grace) {
        return core().running.callAsync(() -> rotate(token, grace), core().renewalPool);
    }

    /**
     * Revokes the token's session, or else the token, and the refresh token, which may be null. Every logout returns
     * when a new login works, which can take a second. It throws Refused if it misses tokens.
     */
    public Receipt logout(String token, String refreshToken) {
        return write(Write.logout(token, refreshToken));
    }

    public Receipt logout(String token) {
        return logout(token, null);
    }

    public CompletableFuture<Receipt> logoutAsync(String token, String refreshToken) {
        return writeLater(() -> logout(token, refreshToken));
    }

    public CompletableFuture<Receipt> logoutAsync(String token) {
        return logoutAsync(token, null);
    }

    /** Revokes all tokens of the token's user. The refresh token may be null. */
    public Receipt logoutEverywhere(String token, String refreshToken) {
        return write(Write.logoutEverywhere(token, refreshToken));
    }

    public Receipt logoutEverywhere(String token) {
        return logoutEverywhere(token, null);
    }

    public CompletableFuture<Receipt> logoutEverywhereAsync(String token, String refreshToken) {
        return writeLater(() -> logoutEverywhere(token, refreshToken));
    }

    public CompletableFuture<Receipt> logoutEverywhereAsync(String token) {
        return logoutEverywhereAsync(token, null);
    }

    /** Revokes all tokens of the token's user, except this session or these tokens. The refresh token may be null. */
    public Receipt logoutOtherDevices(String token, String refreshToken) {
        return write(Write.logoutOtherDevices(token, refreshToken));
    }

    public Receipt logoutOtherDevices(String token) {
        return logoutOtherDevices(token, null);
    }

    public CompletableFuture<Receipt> logoutOtherDevicesAsync(String token, String refreshToken) {
        return writeLater(() -> logoutOtherDevices(token, refreshToken));
    }

    public CompletableFuture<Receipt> logoutOtherDevicesAsync(String token) {
        return logoutOtherDevicesAsync(token, null);
    }

    /**
     * Is logoutEverywhere for a caller without a token. The user is the value of the tokens' user claim, by default
     * sub. If that holds the user's name, the id of the user's row revokes nothing.
     */
    public Receipt logoutUser(String user) {
        return write(Write.logoutUser(Who.user(user)));
    }

    public CompletableFuture<Receipt> logoutUserAsync(String user) {
        return writeLater(() -> logoutUser(user));
    }

    /**
     * Logs the user's other devices out before save stores a new password, and again a second after it, for logins in
     * flight. It returns when a new login works, usually within 2 seconds. If the first logout fails, save does not
     * run. If save throws, the second logout still runs, and the caller gets the exception of save. Call it outside a
     * transaction, so that save has committed when it returns.
     */
    public <E extends Exception> Receipt changePassword(String token, Save<E> save) throws E {
        return changePassword(token, null, save);
    }

    public <E extends Exception> Receipt changePassword(String token, Save.WithResult<E> save) throws E {
        return changePassword(token, null, save);
    }

    /** Keeps the refresh token too, which may be null. */
    public <E extends Exception> Receipt changePassword(String token, String refreshToken, Save<E> save) throws E {
        return changePassword(Write.logoutOtherDevices(token, refreshToken), save);
    }

    public <E extends Exception> Receipt changePassword(String token, String refreshToken, Save.WithResult<E> save)
            throws E {
        return changePassword(Write.logoutOtherDevices(token, refreshToken), save);
    }

    /** Takes a logout with options, such as a verified refresh token, another reason, or a user with an issuer. */
    public <E extends Exception> Receipt changePassword(Write logout, Save<E> save) throws E {
        return new PasswordChange(this, logout).run(save);
    }

    public <E extends Exception> Receipt changePassword(Write logout, Save.WithResult<E> save) throws E {
        return new PasswordChange(this, logout).run(save);
    }

    /** Here save must not block, and its result completes when it has committed. Cancelling skips no step. */
    public CompletableFuture<Receipt> changePasswordAsync(String token, Supplier<? extends CompletionStage<?>> save) {
        return changePasswordAsync(token, null, save);
    }

    public CompletableFuture<Receipt> changePasswordAsync(
            String token, String refreshToken, Supplier<? extends CompletionStage<?>> save) {
        return changePasswordAsync(Write.logoutOtherDevices(token, refreshToken), save);
    }

    public CompletableFuture<Receipt> changePasswordAsync(Write logout, Supplier<? extends CompletionStage<?>> save) {
        return new PasswordChange(this, logout).runAsync(save);
    }

    /** Is changePassword for a caller without a token. It logs out all devices, as {@link #logoutUser} does. */
    public <E extends Exception> Receipt resetPassword(String user, Save<E> save) throws E {
        return changePassword(Write.logoutUser(Who.user(user)), save);
    }

    public <E extends Exception> Receipt resetPassword(String user, Save.WithResult<E> save) throws E {
        return changePassword(Write.logoutUser(Who.user(user)), save);
    }

    public CompletableFuture<Receipt> resetPasswordAsync(String user, Supplier<? extends CompletionStage<?>> save) {
        return changePasswordAsync(Write.logoutUser(Who.user(user)), save);
    }

    /** Revokes tokens, also expired ones. */
    public Receipt revoke(String token, String... more) {
        return write(Write.tokens(token, more));
    }

    /** Revokes all tokens of the session that a token belongs to. */
    public Receipt revokeSession(String token) {
        return write(Write.sessionOf(token));
    }

    /** Revokes the tokens that a user has now, except those in keep and their sessions. */
    public Receipt revokeUser(String user, String... keep) {
        return write(Write.revoke(Who.user(user)).keep(keep));
    }

    /** Refuses all tokens of a user, also later ones, until the block is lifted. */
    public Receipt blockUser(String user) {
        return write(Write.block(Who.user(user)));
    }

    public Receipt unblockUser(String user) {
        return write(Write.unblock(Who.user(user)));
    }

    /**
     * Carries out a write. Every write throws Refused or Unavailable of {@link RevokdException} if it fails. An
     * interrupt stays set, and ends no write but an unblock. Cancelling a future ends none.
     */
    public Receipt write(Write write) {
        Core core = core();
        return core.running.call(() -> core.writes.write(write));
    }

    public CompletableFuture<Receipt> writeAsync(Write write) {
        return writeLater(() -> write(write));
    }

    /**
     * Calls back once when a verified token is revoked. The callback runs in the library's thread, and must not block.
     * It is not called while no node answers.
     */
    public Watch onRevoked(String token, Runnable callback) {
        Unchecked.noteCheck();
        Key key = Key.ofToken(token);
        if (key.unfit() != null) {
            throw new RevokdException.Unknown(key.unfit());
        }
        return core().follower.watch(key, Objects.requireNonNull(callback, "callback"));
    }

    /** Returns when a node has given a fresh answer. Throws Unavailable of {@link RevokdException} after 10 seconds. */
    public void ready() {
        ready(Duration.ofSeconds(10));
    }

    /** Is ready with another timeout. With zero, it asks each node at most once. */
    public void ready(Duration timeout) {
        core().checks.ready(Builder.millis("timeout", timeout, 0, 86_400));
    }

    public CompletableFuture<Void> readyAsync(Duration timeout) {
        return CompletableFuture.runAsync(() -> ready(timeout), core().renewalPool);
    }

    public Status status() {
        Core core = core();
        Map<Verdict.Kind, Long> counts = new EnumMap<>(Verdict.Kind.class);
        core.asked.forEach((kind, count) -> counts.put(kind, count.sum() + core.recalled.get(kind).sum()));
        State state = core.state;
        long hits = state.lateHits.sum() + core.recalled.values().stream().mapToLong(LongAdder::sum).sum();
        Memory memory = state.memory;
        Optional<Duration> age = Optional.of(memory.heard).filter(heard -> heard != Clock.NEVER)
                .map(heard -> Duration.ofMillis(core.settings.clock().now() - heard));
        Lease.Grant grant = state.lease.current(core.settings.clock().now());
        return new Status(hits, state.calls.sum(), memory.count(), memory.size, age,
                Optional.ofNullable(state.lastError), core.follower.following(), Map.copyOf(counts),
                state.pending.count, core.writes.lost.sum(), state.lease.name, grant.kind(),
                Optional.of(grant.limit()).filter(limit -> !limit.isEmpty()));
    }

    /**
     * Returns the state of the filter. It is empty if {@link Builder#filter} is false, and while a node has neither
     * sent nor refused an automatic filter.
     */
    public Optional<FilterStatus> filterStatus() {
        Core core = core();
        Filter filter = core.state.memory.filter;
        if (filter != null) {
            return filter.status(core.settings.clock().now());
        }
        return wantsFilter ? Optional.of(whyNoFilter(core.settings)) : Optional.empty();
    }

    /**
     * Waits for running writes, rotations and password changes, but at most 10 seconds for a save. Then it releases the
     * lease, and ends watchers and connections.
     */
    @Override
    public void close() {
        own.close();
    }

    Clock clock() {
        return core().settings.clock();
    }

    Core core() {
        StandIn standIn = StandIn.all;
        return standIn == null ? own : coreFor(standIn);
    }

    private static FilterStatus whyNoFilter(Settings settings) {
        if (settings.standIn() != null) {
            return FilterStatus.idle(FilterStatus.State.UNSUPPORTED, "the test double has no filter");
        }
        return FilterStatus.idle(
                FilterStatus.State.LOADING, "the filter needs the follower: follow is false, or maxLag is 0");
    }

    private synchronized Core coreFor(StandIn standIn) {
        if (inTest == null || inTest.settings.standIn() != standIn) {
            inTest = new Core(Settings.of(standIn));
        }
        return inTest;
    }

    Next spend(Key key, boolean verified, Duration grace) {
        Core core = core();
        return core.running.call(
                () -> core.renewals.rotate(key, verified, Builder.millis("grace", grace, 1000, MAX_GRACE)));
    }

    private CompletableFuture<Receipt> writeLater(Supplier<Receipt> write) {
        Core core = core();
        return core.running.callAsync(write, core.writePool);
    }

    private CompletableFuture<Verdict> checkClaims(Map<String, ?> claims, String keyId, String after, boolean blocks) {
        Key key;
        try {
            key = Key.ofClaims(claims, keyId);
        } catch (IllegalArgumentException error) {
            String hint = "check the token itself, because its claims cannot be sent: " + error.getMessage();
            Core core = core();
            return CompletableFuture.completedFuture(core.counted(core.checks.logged(Verdict.unknown("claim", hint))));
        }
        return check(key, after, blocks, true);
    }

    /** {@link Rows} does not wait for the end of an outage, because it can read the database instead. */
    CompletableFuture<Verdict> check(Key key, String after, boolean blocks, boolean waits) {
        Verdict verdict = recall(key, after);
        return verdict == null ? ask(key, after, blocks, waits) : CompletableFuture.completedFuture(verdict);
    }

    private Verdict recall(Key key, String after) {
        Core core = core();
        long now = core.settings.clock().now();
        if (core.settings.follow() && core.settings.maxLag() > 0) {
            core.follower.use(now);
        }
        Verdict verdict = after == null || after.isEmpty() ? core.state.recall(key, now, Memory.Use.CHECK) : null;
        if (verdict != null) {
            core.recalled.get(verdict.kind()).increment();
        }
        return verdict;
    }

    private CompletableFuture<Verdict> ask(Key key, String after, boolean blocks, boolean waits) {
        Core core = core();
        return core.checks.check(key, after == null ? "" : after, blocks, waits).thenApply(core::counted);
    }

    /** The settings. Without url and urlFile, the variable REVOKD_URL or REVOKD_URL_FILE counts. */
    public static final class Builder {
        private String url;
        private String urlFile;
        private Path caFile;
        private KeyManager[] keys;
        private long maxLag = Settings.DEFAULT_LAG;
        private boolean leased = true;
        private long outageGrace;
        private long memory = 16 << 20;
        private long timeout = 1000;
        private long overtime = Settings.OVERTIME;
        private long patience = Outage.YOUNG;
        private boolean follow = true;
        private Filter.Mode filter = Filter.Mode.AUTOMATIC;

        private Builder() { }

        /** Sets the nodes and the credentials. */
        public Builder url(String text) {
            url = Objects.requireNonNull(text, "url");
            return this;
        }

        /** Sets a file with the URL. A new token in the file counts within 5 seconds. */
        public Builder urlFile(Path file) {
            urlFile = file.toString();
            return this;
        }

        /** Sets authorities in PEM, which replace those of the URL. */
        public Builder caFile(Path file) {
            caFile = Objects.requireNonNull(file, "caFile");
            return this;
        }

        /** Sets a client certificate, as a KeyManagerFactory gives it. */
        public Builder keys(KeyManager... managers) {
            keys = managers.clone();
            return this;
        }

        /**
         * Lets cached verdicts count for this long after news from a node, with or without a lease. A check can then
         * miss a write that has returned. 0 asks every time. By default they count only under a lease.
         */
        public Builder maxLag(Duration time) {
            maxLag = millis("maxLag", time, 0, 300);
            leased = false;
            return this;
        }

        /**
         * Sets how much longer than otherwise remembered active verdicts count while no node answers, up to a day.
         * Revocations are missed meanwhile. The rotation's grace is no setting, but an argument of
         * {@link Revokd#rotate(String, Duration)}.
         */
        public Builder outageGrace(Duration time) {
            outageGrace = millis("outageGrace", time, 0, 86_400);
            return this;
        }

        /** Sets the bytes for remembered verdicts. An automatic {@link #filter} may take twice as many on top. */
        public Builder memory(long bytes) {
            Settings.require(bytes >= 0, "memory: out of range: want a number of bytes");
            memory = bytes;
            return this;
        }

        /**
         * Sets how long a check waits for the nodes. The default is 1 second, but up to 5 at the start of an
         * outage, so that a restart fails no check. A write waits ten times as long, and always outlasts a lease.
         * A timeout is no outage: a check whose time runs out is unknown, unless all nodes have been silent for 2 s.
         */
        public Builder timeout(Duration time) {
            timeout = millis("timeout", time, 1, 300);
            overtime = 0;
            patience = timeout;
            return this;
        }

        /**
         * Sets whether a thread listens for changes, and holds the lease. Without it every check asks, unless
         * {@link #maxLag} is set. On AWS Lambda the thread takes no lease.
         */
        public Builder follow(boolean listen) {
            follow = listen;
            return this;
        }

        /**
         * Sets whether the follower loads a filter of all revocations at once, or never. With it most new tokens need
         * no call, and pass in an outage. Without this setting the filter is automatic: it is loaded once calls for new
         * tokens have cost more than its download, and lets no new token pass in an outage.
         */
        public Builder filter(boolean load) {
            filter = load ? Filter.Mode.ON : Filter.Mode.OFF;
            return this;
        }

        /** Reads the files that the settings name. A wrong setting is an IllegalArgumentException. */
        public Revokd build() {
            // The library's own tests of whole applications set this property, so that they sit out no outage.
            return build(new Clock(), !Boolean.getBoolean("io.github.revokd.internal.failFast"));
        }

        /** Returns a client that asks only the stand-in, unless there is one for all clients. */
        Revokd build(StandIn standIn) {
            return new Revokd(Settings.of(standIn), filter);
        }

        /** Returns a client that waits for no outage, since none grows old while a test's clock stands still. */
        Revokd build(Clock clock) {
            return build(clock, false);
        }

        Revokd build(Clock clock, boolean waits) {
            try {
                return new Revokd(settings(clock, waits), filter);
            } catch (IllegalArgumentException unusable) {
                if (StandIn.all == null) {
                    throw unusable;
                }
                // A test lacks the variables and the files of production.
                return new Revokd(Settings.withoutUrl(), filter);
            }
        }

        private Settings settings(Clock clock, boolean waits) {
            String name = "REVOKD_URL";
            boolean given = url != null || urlFile != null;
            String text = given ? url : System.getenv(name);
            String file = given ? urlFile : System.getenv(name + "_FILE");
            Url found = given ? Url.find(text, file, "url", "urlFile") : Url.find(text, file, name, name + "_FILE");
            return new Settings(found, Tls.sockets(found, caFile, keys), maxLag, leased, outageGrace, memory, timeout,
                    overtime, waits ? patience : 0, follow, follow && maxLag > 0 ? filter : Filter.Mode.OFF, clock,
                    null);
        }

        static long millis(String name, Duration time, long leastMillis, long mostSeconds) {
            if (time.compareTo(Duration.ofSeconds(mostSeconds)) > 0
                    || time.compareTo(Duration.ofMillis(leastMillis)) < 0) {
                throw new IllegalArgumentException(
                        name + ": out of range: " + leastMillis + " ms to " + mostSeconds + " s");
            }
            return time.toMillis();
        }
    }
}
