package io.github.revokd;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNotNull;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.revokd.spring.RevokdAutoConfiguration;
import io.github.revokd.spring.RevokdProperties;
import java.time.Duration;
import java.util.Map;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.boot.LazyInitializationBeanFactoryPostProcessor;
import org.springframework.boot.autoconfigure.AutoConfigurations;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;
import org.springframework.core.NestedExceptionUtils;
import org.springframework.core.env.StandardEnvironment;
import org.springframework.core.env.SystemEnvironmentPropertySource;

/** Which properties reach the client, and which fail the start. No client here makes a call. */
class PropertiesTest {
    private static final String URL = "http://127.0.0.1:1";

    private final ApplicationContextRunner spring = new ApplicationContextRunner()
            .withConfiguration(AutoConfigurations.of(RevokdAutoConfiguration.class))
            .withPropertyValues("revokd.url=" + URL);

    @Test
    void propertiesReachTheBeanAndABuilderOfTheApplication() {
        spring.withPropertyValues("revokd.outage-grace=60", "revokd.filter=true").run(app -> {
            try (Revokd own = app.getBean(RevokdProperties.class).builder().build()) {
                for (Revokd revokd : new Revokd[] {app.getBean(Revokd.class), own}) {
                    assertEquals(60_000, revokd.own.settings.grace());
                    assertTrue(revokd.filterStatus().isPresent());
                }
            }
        });
    }

    @Test
    void theFilterIsAutomaticUnlessItIsStated() {
        spring.run(app -> assertEquals(Filter.Mode.AUTOMATIC, app.getBean(Revokd.class).own.settings.filter()));
        spring.withPropertyValues("revokd.filter=false")
                .run(app -> assertEquals(Filter.Mode.OFF, app.getBean(Revokd.class).own.settings.filter()));
    }

    @Test
    void onlyAStatedMaxLagReplacesTheLease() {
        spring.run(app -> assertTrue(app.getBean(Revokd.class).own.settings.leased()));
        spring.withPropertyValues("revokd.max-lag=2500ms")
                .run(app -> assertFalse(app.getBean(Revokd.class).own.settings.leased()));
    }

    @Test
    void anOutageGraceOutOfRangeIsRefused() {
        assertEquals("outageGrace: out of range: 0 ms to 86400 s", assertThrows(IllegalArgumentException.class,
                () -> Revokd.builder().outageGrace(Duration.ofDays(2))).getMessage());
    }

    @ParameterizedTest
    @ValueSource(strings = {
        "revokd.max-lag=1", "revokd.maxLag=1", "revokd.max_lag=1", "revokd.ca-file=", "revokd.memory=32MB",
        "revokd.follow=false", "revokd.timeout=1", "revokd.remember=10", "revokd.both-tokens=/a,/b",
        "revokd.both-tokens[0]=/a", "revokd.both-tokens.0=/a", "revokd=", "revokd-own.grace=1",
        "revokd.public-logouts=none", "revokd.public-logouts[0]=POST /logout",
        "management.health.revokd.enabled=false", "REVOKD_DATA_DIR=as in an imported .env file",
    })
    void aKnownOrForeignPropertyIsAccepted(String property) {
        spring.withPropertyValues(property).run(app -> assertNull(app.getStartupFailure()));
    }

    @ParameterizedTest
    @ValueSource(strings = {"revokd.grace", "revokd.uri", "revokd.max.lag", "revokd.url.file"})
    void anUnknownPropertyFailsTheStart(String name) {
        assertRefuses(name, spring.withPropertyValues(name + "=secret"));
        assertRefuses(name, spring.withSystemProperties(name + "=secret"));
    }

    @Test
    void theStartAlsoFailsWithLazyBeansAndAClientOfTheApplication() {
        assertRefuses("revokd.grace", spring.withPropertyValues("revokd.grace=60")
                .withBean(Revokd.class, () -> Revokd.builder().url(URL).build())
                .withBean(LazyInitializationBeanFactoryPostProcessor.class));
    }

    @Test
    void theVariablesOfTheCommandASidecarAndKubernetesAreAccepted() {
        withEnvironment(Map.of("REVOKD_BIN", "revokd", "REVOKD_DATA_DIR", "data", "REVOKD_TOKEN_FILE", "token",
                "REVOKD_SERVICE_HOST", "127.0.0.1", "REVOKD_PORT", "tcp://127.0.0.1:1", "REVOKD_PORT_7950_TCP", "tcp",
                "REVOKD_GRACE_SERVICE_HOST", "127.0.0.1", "REVOKD_URL_FILE", "", "REVOKD_OUTAGE_GRACE", "60"))
                .run(app -> assertEquals(60_000, app.getBean(Revokd.class).own.settings.grace()));
    }

    private ApplicationContextRunner withEnvironment(Map<String, Object> variables) {
        String name = StandardEnvironment.SYSTEM_ENVIRONMENT_PROPERTY_SOURCE_NAME;
        return spring.withInitializer(context -> context.getEnvironment().getPropertySources()
                .replace(name, new SystemEnvironmentPropertySource(name, variables)));
    }

    private static void assertRefuses(String name, ApplicationContextRunner runner) {
        runner.run(app -> {
            assertNotNull(app.getStartupFailure(), name);
            String message = NestedExceptionUtils.getMostSpecificCause(app.getStartupFailure()).getMessage();
            assertTrue(message.startsWith(name + ": unknown property") && message.contains("outage-grace"), message);
            assertFalse(message.contains("secret"), message);
        });
    }
}
