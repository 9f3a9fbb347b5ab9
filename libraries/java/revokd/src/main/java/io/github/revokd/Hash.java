package io.github.revokd;

import static io.github.revokd.Settings.require;
import static java.nio.ByteOrder.LITTLE_ENDIAN;
import static java.nio.charset.StandardCharsets.ISO_8859_1;

import java.nio.ByteBuffer;
import java.util.HexFormat;
import java.util.List;
import java.util.Map;
import java.util.regex.MatchResult;

/** A SipHash-2-4 of 128 bits that a node has begun, and that a token's values finish. It gives the node's key away. */
final class Hash {
    private static final int MAX_PARTS = 32;
    private static final int SHA256_HEX = 64;

    private final long[] state = new long[4];
    private final long absorbed; // bytes
    private final Part[] parts;

    /** Constant bytes, or else a group: above 0 as a text, below 0 as an integer, and 0 for the token's SHA-256. */
    private record Part(byte[] bytes, int group) { }

    /** Reads an item of hashes, for a pattern with so many groups. A malformed one is an illegal argument. */
    Hash(Map<?, ?> said, int groups) {
        byte[] words = HexFormat.of().parseHex(Json.text(said.get("state")));
        absorbed = Json.number(said.get("size"), 0, Integer.MAX_VALUE);
        List<?> items = Json.list(said.get("parts"));
        require(words.length == 32 && absorbed % 8 == 0 && !items.isEmpty() && items.size() <= MAX_PARTS, "a bad hash");

        ByteBuffer.wrap(words).order(LITTLE_ENDIAN).asLongBuffer().get(state);
        parts = items.stream().map(item -> item instanceof String hex ? new Part(HexFormat.of().parseHex(hex), 0)
                : new Part(null, (int) Json.number(item, -groups, groups))).toArray(Part[]::new);
    }

    /** Returns the tag of a token whose payload has these groups. */
    int tag(Key key, byte[] payload, MatchResult groups) {
        int room = 8;
        for (Part part : parts) {
            room += part.bytes != null ? part.bytes.length
                    : 3 + (part.group > 0 ? groups.end(part.group) - groups.start(part.group) : SHA256_HEX);
        }

        ByteBuffer message = ByteBuffer.allocate(room);
        for (Part part : parts) {
            if (part.bytes != null) {
                message.put(part.bytes);
            } else if (part.group > 0) {
                int start = groups.start(part.group);
                int length = groups.end(part.group) - start;
                message.put((byte) 1).putShort((short) length).put(payload, start, length);
            } else if (part.group < 0) {
                message.put((byte) 2).putShort((short) 8).putLong(Long.parseLong(groups.group(-part.group)));
            } else {
                require(!key.claims(), "claims have no SHA-256");
                String digest = HexFormat.of().formatHex(Rows.sha256(key.signed()));
                message.put((byte) 1).putShort((short) SHA256_HEX).put(digest.getBytes(ISO_8859_1));
            }
        }
        return finish(message);
    }

    /** Returns the low 32 bits of the second half of the hash. The message is followed by at least 8 zeros. */
    private int finish(ByteBuffer message) {
        int words = message.position() / 8 + 1;
        message.put(8 * words - 1, (byte) (absorbed + message.position())).order(LITTLE_ENDIAN);

        long v0 = state[0];
        long v1 = state[1];
        long v2 = state[2];
        long v3 = state[3];
        for (int turn = 0; turn < words + 2; turn++) { // The last two turns give the halves of the hash.
            long word = turn < words ? message.getLong(8 * turn) : 0;
            v3 ^= word;
            v2 ^= turn == words ? 0xee : 0;
            v1 ^= turn > words ? 0xdd : 0;
            for (int round = turn < words ? 2 : 4; round > 0; round--) {
                v0 += v1;
                v2 += v3;
                v1 = Long.rotateLeft(v1, 13) ^ v0;
                v3 = Long.rotateLeft(v3, 16) ^ v2;
                v2 += v1;
                v0 = Long.rotateLeft(v0, 32) + v3;
                v1 = Long.rotateLeft(v1, 17) ^ v2;
                v3 = Long.rotateLeft(v3, 21) ^ v0;
                v2 = Long.rotateLeft(v2, 32);
            }
            v0 ^= word;
        }
        return (int) (v0 ^ v1 ^ v2 ^ v3);
    }
}
