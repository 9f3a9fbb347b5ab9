package io.github.revokd;

import static java.nio.charset.StandardCharsets.ISO_8859_1;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.List;
import java.util.Map;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import org.junit.jupiter.api.Test;

/** The tags are bytes 8 to 11 of "openssl mac -macopt hexkey:000102030405060708090a0b0c0d0e0f SIPHASH". */
class HashTest {
    static final String STATE = "75647173616869748b666e656d7f616b6173676d61627f6b7b6c7e726e696b7b"; // of that key

    @Test
    void messagesEndAnywhereInAWord() {
        assertEquals(0x1472f66d, tag(""));
        assertEquals(0xa64ab8c0, tag("00010203040506"));
        assertEquals(0x64e2830f, tag("000102", "0304050607"));
        assertEquals(0x0fec087e, tag("000102030405060708090a0b0c0d0e"));
    }

    @Test
    void partsAreTextsIntegersAndTheTokensDigest() {
        assertEquals(0x26fa6a6a, tag(1L));
        assertEquals(0x3f03fe0b, tag(-2L));
        assertEquals(0x30af2a02, tag(0L));
        assertEquals(0xf5ac91a2, tag("ab", 1L, -2L));
    }

    private static int tag(Object... parts) {
        Key key = FilterTest.token("ann 1000 2000");
        Matcher groups = Pattern.compile("(\\w+) (\\d+) (\\d+)").matcher(new String(key.payload(), ISO_8859_1));
        assertTrue(groups.matches());
        return new Hash(Map.of("state", STATE, "size", 0L, "parts", List.of(parts)), 3).tag(key, key.payload(), groups);
    }
}
