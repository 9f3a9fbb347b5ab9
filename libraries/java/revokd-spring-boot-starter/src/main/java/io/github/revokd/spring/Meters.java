package io.github.revokd.spring;

import io.github.revokd.Revokd;
import io.github.revokd.Status;
import io.github.revokd.Verdict;
import io.micrometer.core.instrument.FunctionCounter;
import io.micrometer.core.instrument.Gauge;
import io.micrometer.core.instrument.MeterRegistry;
import io.micrometer.core.instrument.binder.MeterBinder;
import java.util.Locale;
import java.util.function.ToDoubleFunction;

/** Publishes {@link Revokd#status}. It is read when the registry is, so a check pays nothing for it. */
record Meters(Revokd revokd) implements MeterBinder {
    /** The nodes' own metrics begin with revokd_ too. */
    private static final String PREFIX = "revokd.library.";

    @Override
    public void bindTo(MeterRegistry registry) {
        for (Verdict.Kind kind : Verdict.Kind.values()) {
            counter("checks", "Checks of tokens, by verdict", status -> status.verdicts().get(kind))
                    .tag("verdict", kind.name().toLowerCase(Locale.ROOT)).register(registry);
        }
        counter("cache.hits", "Checks that needed no network call", Status::hits).register(registry);
        counter("calls", "Calls to the nodes for checks and for changes", Status::calls).register(registry);
        counter("writes.lost", "Confirmed writes that the cluster has lost for good", Status::lostWrites)
                .register(registry);
        gauge("writes.pending", "Writes that the node in use has not shown yet", Status::pendingWrites)
                .register(registry);
        gauge("cache.entries", "Cached verdicts", Status::remembered).register(registry);
        gauge("cache.size", "Memory of the cached verdicts", Status::memory).baseUnit("bytes").register(registry);
        gauge("staleness", "Time since the latest answered call was sent",
                status -> status.age().map(age -> age.toMillis() / 1000.0).orElse(Double.NaN))
                .baseUnit("seconds").register(registry);
    }

    private FunctionCounter.Builder<Revokd> counter(String name, String description, ToDoubleFunction<Status> value) {
        return FunctionCounter.builder(PREFIX + name, revokd, client -> value.applyAsDouble(client.status()))
                .description(description);
    }

    private Gauge.Builder<Revokd> gauge(String name, String description, ToDoubleFunction<Status> value) {
        return Gauge.builder(PREFIX + name, revokd, client -> value.applyAsDouble(client.status()))
                .description(description);
    }
}
