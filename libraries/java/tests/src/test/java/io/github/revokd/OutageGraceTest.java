package io.github.revokd;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import io.github.revokd.spring.RevokdAutoConfiguration;
import io.github.revokd.spring.RevokdProperties;
import java.time.Duration;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.springframework.boot.autoconfigure.AutoConfigurations;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;
import org.springframework.core.NestedExceptionUtils;

/** The outage grace has two names. No client here makes a call. */
class OutageGraceTest {
    private static final String URL = "http://127.0.0.1:7950";
    private static final Duration MINUTE = Duration.ofMinutes(1);

    private final ApplicationContextRunner spring = new ApplicationContextRunner()
            .withConfiguration(AutoConfigurations.of(RevokdAutoConfiguration.class))
            .withPropertyValues("revokd.url=" + URL);

    @Test
    void theBuilderHasBothNames() {
        assertEquals(60_000, millis(Revokd.builder().url(URL).outageGrace(MINUTE)));
        assertEquals(60_000, millis(Revokd.builder().url(URL).grace(MINUTE)));
        assertEquals("outageGrace: out of range: 0 ms to 86400 s", assertThrows(IllegalArgumentException.class,
                () -> Revokd.builder().outageGrace(Duration.ofDays(2))).getMessage());
    }

    @ParameterizedTest
    @CsvSource({
        "revokd.max-lag=1, 0",
        "revokd.outage-grace=60, 60000",
        "revokd.grace=60, 60000",
        "revokd.outage-grace=1m revokd.grace=60, 60000",
    })
    void eitherPropertyReachesTheBeanAndABuilderOfTheApplication(String properties, long expected) {
        spring.withPropertyValues(properties.split(" ")).run(app -> {
            assertEquals(expected, app.getBean(Revokd.class).own.settings.grace());
            assertEquals(expected, millis(app.getBean(RevokdProperties.class).builder()));
        });
    }

    @Test
    void twoValuesFailTheStart() {
        spring.withPropertyValues("revokd.outage-grace=60", "revokd.grace=0").run(app -> assertEquals(
                "revokd.outage-grace: differs from revokd.grace, which is its older name: remove revokd.grace",
                NestedExceptionUtils.getMostSpecificCause(app.getStartupFailure()).getMessage()));
    }

    /** A record pattern names every component, so their number must stay. */
    @Test
    void thePropertiesKeepTheirComponents() {
        var properties = new RevokdProperties(URL, null, null, null, null, null, MINUTE, null, null, Duration.ZERO);
        assertEquals(10, RevokdProperties.class.getRecordComponents().length);
        assertEquals(MINUTE, properties.grace());
        assertEquals(MINUTE, properties.outageGrace());
    }

    private static long millis(Revokd.Builder builder) {
        try (Revokd revokd = builder.build()) {
            return revokd.own.settings.grace();
        }
    }
}
