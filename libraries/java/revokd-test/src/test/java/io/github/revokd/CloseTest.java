package io.github.revokd;

import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.Test;

/** The fake without the extension. */
class CloseTest {
    @Test
    void noClientAcceptsATokenAfterTheFakeIsClosed() {
        FakeRevokd fake = FakeRevokd.start();
        List<Revokd> clients;
        try (fake) {
            clients = List.of(fake.client(), Revokd.builder().url("").build());
            clients.forEach(client -> assertTrue(FakeRevokdTest.active(client, Map.of())));
        }
        clients.forEach(client -> assertFalse(FakeRevokdTest.active(client, Map.of())));
        assertThrows(IllegalArgumentException.class, () -> Revokd.builder().url("").build());
        assertThrows(IllegalStateException.class, fake::reset);
    }
}
