package io.github.revokd.spring;

import io.github.revokd.Revokd;
import io.github.revokd.RevokdException;
import io.github.revokd.Status;
import io.micrometer.core.instrument.binder.MeterBinder;
import java.time.Duration;
import java.util.Locale;
import java.util.Map;
import java.util.Optional;
import java.util.TreeMap;
import org.springframework.boot.autoconfigure.condition.ConditionalOnClass;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingBean;
import org.springframework.boot.health.contributor.Health;
import org.springframework.boot.health.contributor.HealthIndicator;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Condition;
import org.springframework.context.annotation.ConditionContext;
import org.springframework.context.annotation.Conditional;
import org.springframework.context.annotation.Configuration;
import org.springframework.core.env.Environment;
import org.springframework.core.type.AnnotatedTypeMetadata;

/** The health indicator and the meters, for applications that have Actuator or Micrometer. */
@Configuration(proxyBeanMethods = false)
class Monitoring {
    private static final String INDICATOR = "revokdHealthIndicator";

    /** Asks a node now, and returns why none gives a fresh answer. */
    private static Optional<String> failure(Revokd revokd) {
        try {
            revokd.ready(Duration.ZERO);
            return Optional.empty();
        } catch (RevokdException.Unavailable error) {
            return Optional.of(error.getMessage());
        }
    }

    /** A short lease or none makes no check wrong, so it is only a detail. */
    private static Map<String, String> lease(Revokd revokd) {
        Status status = revokd.status();
        Map<String, String> details =
                new TreeMap<>(Map.of("name", status.name(), "lease", status.lease().name().toLowerCase(Locale.ROOT)));
        status.limit().ifPresent(limit -> details.put("limit", limit));
        return details;
    }

    /** Is ConditionalOnEnabledHealthIndicator, whose package differs between Spring Boot 3 and 4. */
    static class HealthEnabled implements Condition {
        @Override
        public boolean matches(ConditionContext context, AnnotatedTypeMetadata metadata) {
            Environment environment = context.getEnvironment();
            return environment.getProperty("management.health.revokd.enabled", Boolean.class,
                    environment.getProperty("management.health.defaults.enabled", Boolean.class, true));
        }
    }

    @Configuration(proxyBeanMethods = false)
    @ConditionalOnClass(HealthIndicator.class)
    @Conditional(HealthEnabled.class)
    static class Boot4Health {
        @Bean
        @ConditionalOnMissingBean(name = INDICATOR)
        HealthIndicator revokdHealthIndicator(Revokd revokd) {
            return () -> failure(revokd)
                    .map(why -> Health.down().withDetail("error", why)).orElseGet(Health::up)
                    .withDetails(lease(revokd)).build();
        }
    }

    @Configuration(proxyBeanMethods = false)
    @ConditionalOnClass(org.springframework.boot.actuate.health.HealthIndicator.class)
    @Conditional(HealthEnabled.class)
    static class Boot3Health {
        @Bean
        @ConditionalOnMissingBean(name = INDICATOR)
        org.springframework.boot.actuate.health.HealthIndicator revokdHealthIndicator(Revokd revokd) {
            return () -> failure(revokd)
                    .map(why -> org.springframework.boot.actuate.health.Health.down().withDetail("error", why))
                    .orElseGet(org.springframework.boot.actuate.health.Health::up).withDetails(lease(revokd)).build();
        }
    }

    @Configuration(proxyBeanMethods = false)
    @ConditionalOnClass(MeterBinder.class)
    static class Micrometer {
        @Bean
        MeterBinder revokdMeters(Revokd revokd) {
            return new Meters(revokd);
        }
    }
}
