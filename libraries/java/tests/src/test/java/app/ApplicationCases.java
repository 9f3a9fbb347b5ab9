package app;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.springframework.security.test.web.servlet.request.SecurityMockMvcRequestPostProcessors.jwt;
import static org.springframework.test.web.servlet.request.MockMvcRequestBuilders.get;
import static org.springframework.test.web.servlet.result.MockMvcResultMatchers.jsonPath;
import static org.springframework.test.web.servlet.result.MockMvcResultMatchers.status;

import io.github.revokd.FakeRevokd;
import io.github.revokd.spring.RevokdAutoConfiguration;
import io.micrometer.core.instrument.MeterRegistry;
import java.util.List;
import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.test.context.SpringBootTest;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;

/** What only a whole application has. */
@SpringBootTest(properties = "management.endpoint.health.show-details=always")
abstract class ApplicationCases extends ServletCases {
    @Autowired
    MeterRegistry meters;

    @Test
    void theHealthIndicatorAsksANode(FakeRevokd fake) throws Exception {
        mvc.perform(get("/actuator/health")).andExpect(jsonPath("$.components.revokd.status").value("UP"))
                .andExpect(jsonPath("$.components.revokd.details.lease").value("none"))
                .andExpect(jsonPath("$.components.revokd.details.name").isString());
        fake.outage();
        mvc.perform(get("/actuator/health"))
                .andExpectAll(status().isServiceUnavailable(), jsonPath("$.components.revokd.status").value("DOWN"));
    }

    @Test
    void theHealthIndicatorCanBeTurnedOff() {
        for (String name : List.of("revokd", "defaults")) {
            new ApplicationContextRunner().withUserConfiguration(RevokdAutoConfiguration.class)
                    .withPropertyValues("management.health." + name + ".enabled=false")
                    .run(context -> assertFalse(context.containsBean("revokdHealthIndicator")));
        }
    }

    @Test
    void metersCountVerdicts(FakeRevokd fake) throws Exception {
        mvc.perform(get("/me").with(jwt()));
        mvc.perform(get("/me").with(jwt()));
        fake.client().blockUser("user");
        mvc.perform(get("/me").with(jwt()));
        assertEquals(List.of(2.0, 1.0, 0.0), List.of(checks("active"), checks("revoked"), checks("unknown")));
        assertEquals(0, meters.get("revokd.library.writes.lost").functionCounter().count());
        assertEquals(0, meters.get("revokd.library.cache.entries").gauge().value());
    }

    private double checks(String verdict) {
        return meters.get("revokd.library.checks").tag("verdict", verdict).functionCounter().count();
    }
}
