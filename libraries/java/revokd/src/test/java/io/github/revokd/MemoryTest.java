package io.github.revokd;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.stream.IntStream;
import org.junit.jupiter.api.Test;

class MemoryTest {
    private static final int ROOM = 5;
    private static final int ENTRY = 322; // bytes, for a token of two characters without slots

    /** The model is a map in the order of insertion. */
    @Test
    void theOldestEntryGoesFirst() {
        Random random = new Random(1);
        List<Key> keys = IntStream.range(10, 22).mapToObj(i -> Key.ofToken("" + i)).toList();
        Memory memory = new Memory(ROOM * ENTRY, "run", null);
        memory.apply(new Answer("run", 0, new int[0], 1000, false, false, true, 0, 0, 0, List.of(), Map.of()), 0);
        Map<Key, Memory.Entry> model = new LinkedHashMap<>();
        for (int step = 0; step < 5000; step++) {
            Key key = keys.get(random.nextInt(keys.size()));
            Verdict verdict = random.nextBoolean() ? Verdict.ACTIVE : Verdict.REVOKED;
            Memory.Entry entry = new Memory.Entry(verdict, random.nextInt(3), 1000, new int[0]);
            if (random.nextInt(4) == 0) {
                memory.forget(key);
                model.remove(key);
            } else {
                memory.remember(key, entry);
                if (model.getOrDefault(key, entry).position <= entry.position) {
                    model.remove(key);
                    model.put(key, entry);
                }
                if (model.size() > ROOM) {
                    model.remove(model.keySet().iterator().next());
                }
            }
            assertEquals((long) ENTRY * model.size(), memory.size);
            for (Key each : keys) {
                assertEquals(model.containsKey(each) ? model.get(each).verdict : null,
                        memory.recall(each, 0, 0, Memory.Use.CHECK));
            }
        }
    }
}
