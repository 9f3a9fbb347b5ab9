package io.github.revokd;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.DynamicTest.dynamicTest;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Instant;
import java.time.ZoneOffset;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.stream.Stream;
import org.junit.jupiter.api.DynamicTest;
import org.junit.jupiter.api.TestFactory;

/** The in-memory node gives the answers that a real node gave. libraries/conformance/README.md has the format. */
class VectorsTest {
    @TestFactory
    Stream<DynamicTest> cases() throws IOException {
        String file = Files.readString(Path.of(System.getProperty("basedir"), "../../conformance/double.json"));
        List<?> cases = Json.list(Json.object("{\"cases\":" + file + "}").get("cases"));
        assertFalse(cases.isEmpty());
        return cases.stream().map(Json::map).map(one -> dynamicTest(Json.text(one.get("name")), () -> replay(one)));
    }

    private static void replay(Map<?, ?> one) throws IOException {
        String userClaim = Json.text(one.get("user_claim"));
        boolean noIssuer = Boolean.TRUE.equals(one.get("no_issuer"));
        FakeNode node = new FakeNode(new FakeSettings(userClaim.isEmpty() ? "sub" : userClaim, "sid", 0, noIssuer));
        for (Object item : Json.list(one.get("steps"))) {
            Map<?, ?> step = Json.map(item);
            node.clock = java.time.Clock.fixed(Instant.ofEpochMilli((Long) step.get("now_ms")), ZoneOffset.UTC);
            String path = step.get("method").equals("sync") ? "/v1/sync" : Writes.SERVICE + step.get("method");
            String header = step.containsKey("if_keyless") ? Statements.IF_KEYLESS + step.get("if_keyless") : "";
            assertEquals(step.get("want"), summary(node.post(path, header, Json.write(step.get("request")))),
                    one.get("name") + ": " + step.get("line"));
        }
    }

    private static Map<Object, Object> summary(Response response) {
        Map<?, ?> body = response.json();
        Map<Object, Object> summary = new HashMap<>(body);
        summary.keySet().retainAll(List.of("outcome", "verdict", "usableAfter", "next", "code"));
        summary.put("status", (long) response.status());
        if (body.get("answers") instanceof List<?> answers) {
            summary.put("verdicts", answers.stream().map(answer -> Json.map(answer).get("verdict")).toList());
        }
        if (body.get("details") instanceof List<?> details) {
            Map<?, ?> detail = Json.map(Json.map(details.get(0)).get("debug"));
            summary.put("kind", detail.get("kind"));
            if ("unverified".equals(detail.get("valueKind"))) {
                summary.put("valueKind", "unverified");
            }
        }
        return summary;
    }
}
