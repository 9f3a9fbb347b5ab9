package app;

import static org.springframework.security.test.web.reactive.server.SecurityMockServerConfigurers.mockJwt;

import io.github.revokd.FakeRevokd;
import io.github.revokd.WithFakeRevokd;
import java.time.Duration;
import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.test.web.reactive.server.WebTestClient;

/** The slice WebFluxTest. */
@WithFakeRevokd
abstract class ReactiveCases {
    @Autowired
    WebTestClient web;

    @Test
    void aMockIsCheckedAndLoggedOut(FakeRevokd fake) {
        WebTestClient user = web.mutate().responseTimeout(Duration.ofMinutes(2)).apply(mockJwt()).build();
        user.get().uri("/me").exchange().expectStatus().isOk();
        user.post().uri("/logout-here").exchange().expectStatus().isOk();
        user.get().uri("/me").exchange().expectStatus().isUnauthorized();
        fake.outage();
        user.get().uri("/me").exchange().expectStatus().isEqualTo(503);
    }
}
