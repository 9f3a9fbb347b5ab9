package io.github.revokd;

import java.io.IOException;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import javax.net.ssl.SSLSocketFactory;

/**
 * What {@link Revokd.Builder} has checked. Times are in milliseconds. standIn is null except in tests.
 *
 * @param leased whether the lease takes the place of maxLag for checks, because the application has not stated that
 * @param timeout for one attempt of a check
 * @param overtime that an attempt may add while it waits for {@link Evidence}. It is 0 if the timeout is stated
 * @param patience after which a check starts no attempt. With 0, no call waits for the end of an outage
 * @param filter when the filter is loaded, which is never without a follower
 */
record Settings(
        Url url, SSLSocketFactory tls, long maxLag, boolean leased, long grace, long memory, long timeout,
        long overtime, long patience, boolean follow, Filter.Mode filter, Clock clock, StandIn standIn) {
    static final long DEFAULT_LAG = 2500; // for how long the latest news of a node, good or bad, counts as recent
    static final long OVERTIME = 1500; // With the default timeout it outlasts Evidence.IN_VAIN.

    static Settings of(StandIn standIn) {
        Url url = new Url(false, List.of(new Url.Address("test-double", 0)), "", List.of(), null);
        Clock clock = new Clock(standIn::millis, standIn::millis, millis -> CompletableFuture.completedFuture(null));
        return new Settings(url, null, 0, false, 0, 0, 300_000, 0, 0, false, Filter.Mode.OFF, clock, standIn);
    }

    /** Returns the settings of a client that a test built without a usable URL, for the time after the test. */
    static Settings withoutUrl() {
        return of(new StandIn() {
            @Override
            Response post(String path, String headers, String json) throws IOException {
                throw new Outage.Permanent("the client has no URL, and no test double is on");
            }

            @Override
            long millis() {
                return System.currentTimeMillis();
            }
        });
    }

    static void require(boolean condition, String otherwise) {
        if (!condition) {
            throw new IllegalArgumentException(otherwise);
        }
    }
}
