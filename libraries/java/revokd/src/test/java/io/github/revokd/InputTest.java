package io.github.revokd;

import static java.nio.charset.StandardCharsets.ISO_8859_1;
import static java.nio.charset.StandardCharsets.UTF_16LE;
import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.ByteArrayInputStream;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Instant;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;

/** The three parsers: URL, JSON and HTTP. */
class InputTest {
    private static final String CHUNKED = "HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\nRevokd-After: a\r\n\r\n"
            + "3;x=y\r\n{\"a\r\n4\r\n\":1}\r\n0\r\nTrailer: t\r\n\r\n";
    private static final String COUNTED = "HTTP/1.1 200 OK\r\nContent-Length: 7\r\nrevokd-after:a\r\n\r\n{\"a\":1}";

    private final Random random = new Random(1);

    @ParameterizedTest
    @CsvSource(delimiter = '|', quoteCharacter = '`', textBlock = """
            http://127.0.0.1                       | [127.0.0.1:7950]     | ``
            ` "HTTPS://app:a%2Bb+c@a:1,b,a:1/" `   | [a:1, b:7950]        | a+b+c
            http://t@[::1]:8,localhost             | [[::1]:8, localhost:7950] | t
            """)
    void urls(String text, String addresses, String token) {
        Url url = Url.parse(text, null);
        assertEquals(List.of(addresses, token), List.of(url.addresses().toString(), url.token()));
    }

    @ParameterizedTest
    @CsvSource(delimiter = '|', textBlock = """
            127.0.0.1:7950                 | must begin with http
            http://                        | address 1: malformed
            https://a,,b                   | address 2: malformed
            https://a:0                    | address 1: malformed
            https://a:65536                | address 1: malformed
            https://a/path                 | address 1: malformed
            https://[1:2]                  | address 1: malformed
            https://rvk_SECRET             | address 1: malformed
            https://app:rvk_SECRET         | address 1: malformed
            https://SECRET%0D%0A@a         | the token before the @
            https://SECRET%@a              | the token before the @
            http://SECRET@a                | only with TLS
            http://SECRET@127.0.0.1.a      | only with TLS
            https://SECRET@a b             | without blanks
            https://SECRET@a?x=1           | the only parameter
            http://a?ca=AAAA               | http has no TLS
            https://SECRET@a?ca=MIIB       | cut off
            """)
    void aMalformedUrlIsNotQuoted(String text, String words) {
        String message = assertThrows(IllegalArgumentException.class, () -> Url.parse(text, null)).getMessage();
        assertTrue(message.contains(words) && !message.contains("SECRET"), message);
    }

    @Test
    void filesAsEditorsSaveThem(@TempDir Path directory) throws IOException {
        String text = "\ufeffhttps://t@a\r\n";
        for (byte[] data : List.of(text.getBytes(UTF_8), text.getBytes(UTF_16LE))) {
            Path file = Files.write(directory.resolve("url"), data);
            assertEquals("t", Url.find("", file.toString(), "url", "file").token());
        }
        assertThrows(IllegalArgumentException.class, () -> Url.find("http://a", "file", "url", "file"));
        assertThrows(IllegalArgumentException.class, () -> Url.find(" ", null, "url", "file"));
    }

    @Test
    void jsonComesBackAsItWasWritten() {
        for (int i = 0; i < 2000; i++) {
            Map<String, ?> value = Map.of(text(), value(3));
            String json = Json.write(value);
            assertTrue(json.chars().allMatch(c -> c >= ' ' && c <= '~'), json);
            assertEquals(value, Json.object(json));
        }
        assertEquals(Map.of("a", List.of("\n/", 100.0)), Json.object(" { \"a\" : [ \"\\n\\/\" , 1e2 ] }\n"));
    }

    @Test
    void claimsAreSentExactlyOrNotAtAll() {
        assertEquals("[9007199254740993,42,5]", Json.write(List.of(9007199254740993L, 42.0, Instant.ofEpochSecond(5))));
        assertEquals("1800000000.25", Json.write(1_800_000_000.25));
        Map<String, Object> endless = new HashMap<>();
        endless.put("a", endless);
        for (Object value : List.of(0x1p53, Double.NaN, 1f, new Object(), endless)) {
            assertThrows(IllegalArgumentException.class, () -> Json.write(value));
        }
    }

    @Test
    void cutJsonIsNothing() {
        String json = "{\"a\":[1,true,null,\"\\u00e9\"],\"b\":{\"c\":-2.5}}";
        for (int end = 0; end < json.length(); end++) {
            assertEquals(Map.of(), Json.object(json.substring(0, end)));
        }
        for (String bad : List.of(json + json, "{\"a\":1,}", "{\"a\":[1 2]}", "{\"a\":" + "[".repeat(100_000))) {
            assertEquals(Map.of(), Json.object(bad));
        }
    }

    @Test
    void anAnswerIsWholeOrAnError() throws IOException {
        for (String answer : List.of(CHUNKED, COUNTED)) {
            for (int end = 0; end < answer.length(); end++) {
                assertEquals(new Response(200, "a", "{\"a\":1}"), reader(answer).read());
                assertThrows(IOException.class, reader(answer.substring(0, end))::read);
            }
        }
        ResponseReader untilTheEnd = reader("HTTP/1.0 502 Bad\r\n\r\nno\r\nnode");
        assertEquals("status 502: no node", untilTheEnd.read().refusal());
        assertFalse(untilTheEnd.reusable());
        assertThrows(IOException.class, reader("HTTP/1.1 200 OK\r\nA: " + "a".repeat(20_000) + "\r\n\r\n")::read);
    }

    /** A fuzz test with a seed: a parser fails only in the way that its callers expect. */
    @Test
    void damagedInput() {
        String sync = "{\"run\":\"r\",\"position\":3,\"changed\":[0],\"fresh_ms\":9,"
                + "\"answers\":[{\"verdict\":\"active\",\"keep_ms\":5,\"slots\":[1,2]}]}";
        int refused = 0;
        for (int i = 0; i < 9000; i++) {
            try {
                switch (i % 3) {
                    case 0 -> reader(damage(random.nextBoolean() ? CHUNKED : COUNTED)).read();
                    case 1 -> Answer.read(new Response(200, "", damage(sync)), 1, "r", 0);
                    default -> Url.parse(damage("https://app:a%2Bb@a:1,[::1]:2/"), null);
                }
            } catch (IOException expected) {
                refused++;
            } catch (IllegalArgumentException error) {
                assertTrue(i % 3 == 2 && error.getClass() == IllegalArgumentException.class, error.toString());
            }
        }
        assertTrue(refused > 1000 && refused < 6000, "refused: " + refused);
    }

    private String damage(String text) {
        String letters = "\r\n\"\\{}[],:;%@-+.0 9feu\u00ff";
        int at = random.nextInt(text.length());
        return text.substring(0, at) + letters.substring(random.nextInt(letters.length())).substring(0, 1)
                .repeat(random.nextInt(3) * random.nextInt(1, 12)) + text.substring(at + random.nextInt(2));
    }

    /** Returns a reader that gets the text in pieces of random sizes. */
    private ResponseReader reader(String text) {
        ByteArrayInputStream in = new ByteArrayInputStream(text.getBytes(ISO_8859_1));
        return new ResponseReader((buffer, at, most) -> in.read(buffer, at, Math.min(most, random.nextInt(1, 30))));
    }

    private Object value(int depth) {
        return switch (random.nextInt(depth == 0 ? 4 : 6)) {
            case 0 -> text();
            case 1 -> random.nextLong() >> 8;
            case 2 -> random.nextBoolean();
            case 3 -> random.nextInt() + 0.5;
            case 4 -> Stream.generate(() -> value(depth - 1)).limit(random.nextInt(4)).toList();
            default -> Map.of(text(), value(depth - 1));
        };
    }

    private String text() {
        int[] letters = random.ints(random.nextInt(8), 0, random.nextBoolean() ? 128 : 0x11000).toArray();
        return new String(letters, 0, letters.length);
    }
}
