package io.github.revokd;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.time.Instant;
import java.time.ZoneOffset;
import java.util.Base64;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.UUID;
import java.util.concurrent.CompletionException;
import java.util.concurrent.atomic.AtomicInteger;
import org.junit.jupiter.api.Nested;
import org.junit.jupiter.api.RepeatedTest;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.function.Executable;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

/** The fake as a test without Spring uses it. */
@WithFakeRevokd
class FakeRevokdTest {
    private static final Instant NOON = Instant.parse("2020-01-01T12:00:00Z");
    /** Built before the fake starts, with an address at which nothing listens. */
    private static final Revokd EARLY = Revokd.builder().url("http://127.0.0.1:1").build();
    private static final Rows<Integer> ROWS = new Rows<>(EARLY);

    private final Revokd revokd = Revokd.builder().build();
    private final AtomicInteger count = new AtomicInteger();

    @RepeatedTest(2)
    void allClientsShareANodeThatStartsEmpty(FakeRevokd fake) {
        String token = token(Instant.now(), Map.of());
        EARLY.allow(token);
        revokd.allow(token);
        fake.client().blockUser("ann");
        assertThrows(RevokdException.Revoked.class, () -> EARLY.allow(token));
        assertThrows(RevokdException.Revoked.class, () -> revokd.allowNow(token));
        fake.outage();
    }

    @Test
    void theFilterChangesNoVerdict() {
        Revokd filtered = Revokd.builder().filter(true).build();
        filtered.allow(token(Instant.now(), Map.of()));
        revokd.blockUser("ann");
        assertEquals(Verdict.REVOKED, filtered.check(token(Instant.now(), Map.of())));
        assertEquals(FilterStatus.State.UNSUPPORTED, filtered.filterStatus().orElseThrow().state());
    }

    @Test
    void anOutageFailsEverythingUntilItEnds(FakeRevokd fake) {
        String token = token(Instant.now(), Map.of());
        revokd.allow(token);
        FakeRevokd.Outage outage = fake.outage();
        assertThrows(RevokdException.Unknown.class, () -> revokd.allow(token));
        assertThrows(RevokdException.Unknown.class, () -> revokd.rotate(token));
        assertThrows(RevokdException.Unavailable.class, () -> revokd.logout(token));
        assertThrows(RevokdException.Unavailable.class, revokd::ready);
        outage.close();
        revokd.ready();
        revokd.allow(token);
    }

    @Test
    void aLoginWorksAfterALogoutWhileTheClockRuns() {
        String old = token(Instant.now(), Map.of());
        revokd.logoutEverywhere(old);
        revokd.allow(token(Instant.now(), Map.of()));
        assertEquals(Verdict.REVOKED, revokd.check(old));
    }

    @Test
    void aFrozenClockDecidesAndNothingWaitsForIt(FakeRevokd fake) {
        String old = token(NOON, Map.of());
        assertEquals(Verdict.EXPIRED, revokd.check(old));
        at(fake, NOON);
        revokd.allow(old);
        revokd.logoutUser("ann");
        revokd.write(Write.revoke(Who.user("ann")).waitUntilUsable());
        assertEquals(Verdict.REVOKED, revokd.check(old));
        at(fake, NOON.plusSeconds(1));
        revokd.allow(token(NOON.plusSeconds(1), Map.of()));
    }

    @Test
    void aReusedRefreshTokenEndsTheFamilyThatItBegan(FakeRevokd fake) {
        at(fake, NOON);
        String first = token(NOON, Map.of());
        Next next = revokd.rotate(first);
        assertEquals(next, revokd.rotate(first));
        String second = token(NOON, next.claims());
        at(fake, NOON.plusSeconds(31));
        assertThrows(RevokdException.Reused.class, () -> revokd.rotate(first));
        assertEquals(Verdict.REVOKED, revokd.check(second));
        at(fake, NOON.plusSeconds(3600));
        assertThrows(RevokdException.Expired.class, () -> revokd.rotate(token(NOON, Map.of())));
    }

    @Test
    void aTokenThatALogoutHasExemptedKeepsItsSuccessors(FakeRevokd fake) {
        at(fake, NOON.plusSeconds(5));
        String kept = token(NOON, Map.of());
        revokd.logoutOtherDevices(kept);
        revokd.changePassword(kept, () -> { });
        at(fake, NOON.plusSeconds(10));
        assertEquals(2, revokd.rotate(token(NOON.plusSeconds(10), revokd.rotate(kept).claims())).gen());
    }

    @RepeatedTest(2)
    void rowsAreReadAgainAfterAWriteAndInEachTest() {
        Rows.Loader<Integer, RuntimeException> load =
                key -> Optional.of(new Rows.Row<>(count.incrementAndGet(), Map.of("api_key_id", 7)));
        assertEquals(Optional.of(1), ROWS.get("secret", null, load));
        assertEquals(Optional.of(1), ROWS.get("secret", null, load));
        revokd.write(Write.match(Map.of("api_key_id", 7)));
        assertEquals(Optional.of(2), ROWS.get("secret", null, load));
    }

    @Test
    void aWatcherIsCalledOnce(FakeRevokd fake) {
        String token = token(Instant.now(), Map.of());
        EARLY.onRevoked(token, count::incrementAndGet);
        fake.client().blockUser("bob");
        assertEquals(0, count.get());
        fake.client().revoke(token);
        fake.client().blockUser("ann");
        assertEquals(1, count.get());
    }

    @Test
    void aLogoutByTheWrongKindOfIdIsRefused(FakeRevokd fake) {
        at(fake, NOON);
        revokd.allow(token(NOON, Map.of("sub", "ann@example.com")));
        assertEquals("void", assertThrows(RevokdException.Refused.class, () -> revokd.logoutUser("42")).kind());
        assertEquals("malformed", assertThrows(RevokdException.Refused.class, () -> revokd.logoutUser("null")).kind());
    }

    @Test
    void aBlockByTheWrongKindOfIdIsStoredAndRefused(FakeRevokd fake) {
        at(fake, NOON);
        revokd.allow(token(NOON, Map.of("sub", "ann@example.com")));
        assertEquals("void", assertThrows(RevokdException.Refused.class, () -> revokd.blockUser("42")).kind());
        revokd.unblockUser("42");
        assertEquals("void", assertThrows(RevokdException.Refused.class, () -> revokd.unblockUser("42")).kind());
    }

    @ParameterizedTest
    @ValueSource(strings = {"auth0|5f7c", "ann.lee+x@example.com", "Ann Lee", "zo\u00eb", "-7", "urn:user:1", "1e5f00"})
    void usualIdsAreImitated(String id) {
        revokd.blockUser(id);
        assertEquals(Verdict.REVOKED, revokd.check(token(Instant.now(), Map.of("sub", id))));
    }

    @Test
    void whatIsNotImitatedIsAnError() {
        Instant now = Instant.now();
        List<Executable> calls = List.of(
                () -> revokd.check(token(now, Map.of("act", Map.of("sub", "agent")))),
                () -> revokd.check(token(now, Map.of("sub", Map.of("id", 1)))),
                () -> revokd.check(token(now, Map.of("sub", List.of("ann")))),
                () -> revokd.check(token(now, Map.of("exp", now.toEpochMilli()))),
                () -> revokd.blockUser(" ann"),
                () -> revokd.blockUser("42.0"),
                () -> revokd.blockUser("Ann <ann@example.com>"),
                () -> revokd.logoutEverywhere(token(now.plusSeconds(3600), Map.of())),
                () -> revokd.write(Write.match(Map.of("header.kid", "k1"))),
                () -> revokd.write(Write.of("Revoke", Map.of("who", Map.of("user", "ann"), "below", Map.of()))));
        calls.forEach(call -> assertThrows(NotImitatedError.class, call));
        assertInstanceOf(NotImitatedError.class,
                assertThrows(CompletionException.class, () -> revokd.logoutUserAsync(" ann").join()).getCause());
    }

    @Test
    void aSecondFakeIsRefused() {
        assertThrows(IllegalStateException.class, FakeRevokd::start);
    }

    @Nested
    class Inner {
        @RepeatedTest(2)
        void startsEmptyToo(FakeRevokd fake) {
            assertTrue(active(revokd, Map.of()));
            fake.client().blockUser("ann");
            assertFalse(active(revokd, Map.of()));
        }
    }

    static boolean active(Revokd revokd, Map<String, ?> claims) {
        return revokd.check(token(Instant.now(), claims)).kind() == Verdict.Kind.ACTIVE;
    }

    /** Returns a token of ann for an hour, unless the claims say otherwise. */
    static String token(Instant issued, Map<String, ?> more) {
        Map<String, Object> claims = new HashMap<>(
                Map.of("sub", "ann", "jti", UUID.randomUUID(), "iat", issued, "exp", issued.plusSeconds(3600)));
        claims.putAll(more);
        return encode(Map.of("alg", "HS256")) + "." + encode(claims) + ".unverified";
    }

    private static String encode(Map<String, ?> part) {
        return Base64.getUrlEncoder().withoutPadding().encodeToString(Json.write(part).getBytes(UTF_8));
    }

    private static void at(FakeRevokd fake, Instant time) {
        fake.useClock(java.time.Clock.fixed(time, ZoneOffset.UTC));
    }
}
