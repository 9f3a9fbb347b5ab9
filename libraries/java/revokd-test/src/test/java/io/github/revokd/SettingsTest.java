package io.github.revokd;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.time.Instant;
import java.util.Map;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.TestInstance;

/** With this lifecycle the instance, and so its client, is made before any beforeAll. */
@TestInstance(TestInstance.Lifecycle.PER_CLASS)
@WithFakeRevokd(userClaim = "account", sessionClaim = "device", tokenLifetimeSeconds = 7200)
class SettingsTest {
    private final Revokd revokd = Revokd.builder().build();

    @Test
    void theClaimsNameUserAndSession() {
        revokd.blockUser("7");
        revokd.logout(FakeRevokdTest.token(Instant.now(), Map.of("device", "phone")));
        assertFalse(FakeRevokdTest.active(revokd, Map.of("account", 7)));
        assertFalse(FakeRevokdTest.active(revokd, Map.of("device", "phone")));
        assertTrue(FakeRevokdTest.active(revokd, Map.of("sub", "7", "device", "laptop")));
    }

    @Test
    void theLifetimeDatesTokensWithoutIat() {
        Map<String, ?> claims = Map.of("account", 7, "exp", Instant.now().plusSeconds(7200));
        assertEquals(Verdict.ACTIVE, revokd.checkClaims(claims, null, null));
        revokd.logoutUser("7");
        assertEquals(Verdict.REVOKED, revokd.checkClaims(claims, null, null));
        revokd.allowClaims(Map.of("account", 7, "exp", Instant.now().plusSeconds(7200)), null, null);
    }
}
