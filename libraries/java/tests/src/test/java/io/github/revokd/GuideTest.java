package io.github.revokd;

import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.regex.MatchResult;
import java.util.regex.Pattern;
import org.junit.jupiter.api.Test;

/** A block of the guide that follows "from NAME" has only lines of that example, or of that class of tests. */
class GuideTest {
    @Test
    void theGuideShowsLinesThatRun() throws IOException {
        Path root = Path.of(System.getProperty("examples")).getParent();
        String guide = Files.readString(root.resolve("../../docs/guide/java.md"));
        List<MatchResult> excerpts =
                Pattern.compile("(?s)<!-- from (\\S+) -->\n```java\n(.*?)```").matcher(guide).results().toList();
        assertFalse(excerpts.isEmpty());
        for (MatchResult excerpt : excerpts) {
            String name = excerpt.group(1);
            String source = Files.readString(root.resolve(name.endsWith(".java") ? "tests/src/test/java/" + name
                    : "examples/" + name + "/src/main/java/example/App.java"));
            excerpt.group(2).lines().forEach(line -> assertTrue(source.contains(line.strip()), line));
        }
    }
}
