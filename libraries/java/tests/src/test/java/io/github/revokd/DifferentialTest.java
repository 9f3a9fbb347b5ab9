package io.github.revokd;

import static org.junit.jupiter.api.Assertions.assertAll;
import static org.junit.jupiter.api.Assertions.assertEquals;

import io.github.revokd.spring.RevokdAutoConfiguration;
import java.net.http.HttpResponse;
import java.time.Instant;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.stream.Stream;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.function.Executable;
import org.springframework.boot.WebApplicationType;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.context.ApplicationContextInitializer;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.support.GenericApplicationContext;

/** The same application with and without the starter, in each way of the guide. Only a revocation changes an answer. */
@WithFakeRevokd
class DifferentialTest {
    private FakeRevokd fake;
    private Browser with;
    private Browser without;

    /** What a client sees, and how often the application has verified a token for it. */
    private record Answer(int status, List<String> challenge, String body, int verified) { }

    @Test
    void onServlets(FakeRevokd node) {
        answersDifferOnlyForWhatWasRevoked(false, node);
    }

    @Test
    @Tag("slow")
    void onWebFlux(FakeRevokd node) {
        answersDifferOnlyForWhatWasRevoked(true, node);
    }

    private void answersDifferOnlyForWhatWasRevoked(boolean reactive, FakeRevokd node) {
        try (var checked = start(reactive, ""); var plain = start(reactive, RevokdAutoConfiguration.class.getName())) {
            fake = node;
            with = browser(checked);
            without = browser(plain);
            List<String> named = reactive ? List.of("accepts", "credentials", "repository")
                    : List.of("accepts", "credentials");

            if (!reactive) { // first, while the starter has seen no login
                logOutWithoutALogin("accepts");
                logOutBesideAGateway("unnamed");
            }
            logOutBesideAGateway("accepts");
            answer(with, "GET /repository/me", Node.sign()); // It loads one user early, to see whether it is named.
            List<Executable> tests = new ArrayList<>();
            Stream.of(WaysTest.ROUTES, named, List.of("unnamed")).flatMap(List::stream)
                    .filter(way -> !way.equals("own-filter")) // It verifies nothing.
                    .forEach(way -> tests.add(() -> compare(way)));
            for (String way : named) {
                tests.add(() -> onlyTheUserIsGone(way));
                tests.add(() -> logOutBesideAGateway(way));
            }
            tests.add(this::inAnOutage);
            tests.add(() -> aHandlerRevokesOnlyWhatItNames("POST /stated/logout", 302));
            if (!reactive) {
                tests.add(() -> aHandlerRevokesOnlyWhatItNames("POST /stated/leave", 200));
                tests.add(this::logOutBesideOtherTokens);
            }
            assertAll(tests);
        }
    }

    private void compare(String way) {
        Instant now = Instant.now();
        String good = sign(Map.of());
        String spent = sign(Map.of());
        fake.client().rotate(spent);
        String expired = sign(Map.of("iat", now.minusSeconds(7200), "exp", now.minusSeconds(3600)));
        String foreign = good.replaceFirst("\\..*\\.", ".e30."); // No node can judge it, because it has no claims.
        Map<String, String> tokens = Map.of("good", good, "spent", spent, "expired", expired, "foreign", foreign,
                "fatal", good.replaceFirst("[^.]*$", "crash"), "locked", sign(Map.of("locked", true)),
                "forged", good.replaceFirst("[^.]*$", spent.substring(spent.lastIndexOf('.') + 1)));

        for (String route : List.of("GET /" + way + "/me", "POST /" + way + "/open")) {
            tokens.forEach((kind, token) -> {
                assertEquals(answer(without, route, token), answer(with, route, token), route + ", " + kind);
                String[] beside = {"Cookie", "chat=" + token, "Authorization", "Bearer " + token};
                assertEquals(answer(without, route, good, beside), answer(with, route, good, beside),
                        route + ", beside a token that is " + kind);
            });
        }

        String me = "GET /" + way + "/me";
        assertEquals(200, answer(with, me, good).status, me);
        fake.client().logout(good);
        assertEquals(200, answer(without, me, good).status, me + ", revoked, without the starter");
        assertEquals(401, answer(with, me, good).status, me + ", revoked");
    }

    /** Beside a revoked token the filter runs once, and a public handler sees all else and gives its own status. */
    private void onlyTheUserIsGone(String way) {
        String token = sign(Map.of());
        String route = "POST /" + way + "/open";
        fake.client().logout(token);
        Answer plain = answer(without, route, token);
        assertEquals(new Answer(400, plain.challenge, "no token hello", plain.verified), answer(with, route, token),
                route + ", revoked");
    }

    private void logOutBesideOtherTokens() {
        Map<String, String> ann = Map.of("sub", "ann");
        List<String> tokens = List.of(sign(ann), sign(ann), sign(Map.of()), sign(Map.of()), sign(Map.of()));
        assertEquals(302, with.status("POST /accepts/logout", Ways.HEADER, tokens.get(0), "X-Refresh", tokens.get(1),
                "Cookie", "refresh=" + tokens.get(2) + "; admin=" + tokens.get(3), "X-Proxy", tokens.get(4)));
        assertEquals(List.of(Verdict.REVOKED, Verdict.REVOKED, Verdict.REVOKED, Verdict.ACTIVE, Verdict.ACTIVE),
                tokens.stream().map(fake.client()::check).toList(),
                "the login, the same user's token, a cookie that the logout deletes, a second account's, a gateway's");

        String alone = sign(ann);
        assertEquals(302, with.status("POST /accepts/logout", "Cookie", "refresh=" + alone + "; a=" + tokens.get(3)));
        assertEquals(Verdict.REVOKED, fake.client().check(alone), "the refresh cookie without a login");
        assertEquals(Verdict.ACTIVE, fake.client().check(tokens.get(3)), "a second account's cookie beside that");
    }

    /** The handler names only the cookie refresh, so the inference would revoke more. */
    private void aHandlerRevokesOnlyWhatItNames(String route, int status) {
        List<String> tokens = Stream.generate(() -> sign(Map.of("sub", "bea"))).limit(4).toList();
        String[] headers = {Ways.HEADER, tokens.get(0), "Cookie",
            "device=%s; refresh=\"%s\"; refresh=Bearer%%20%s".formatted(tokens.get(1), tokens.get(2), tokens.get(3))};
        FakeRevokd.Outage outage = fake.outage();
        try (outage) {
            HttpResponse<String> failed = with.exchange(route, "", "Cookie", headers[3]);
            assertEquals(503, failed.statusCode(), route + " in an outage");
            assertEquals(List.of(), failed.headers().allValues("Set-Cookie"), "a retry needs the cookies");
        }

        assertEquals(status, with.status(route, headers), route);
        assertEquals(List.of(Verdict.ACTIVE, Verdict.ACTIVE, Verdict.REVOKED, Verdict.REVOKED),
                tokens.stream().map(fake.client()::check).toList(), route);

        String good = sign(Map.of());
        String unreadable = good.replaceFirst("\\..*\\.", ".AAAA.");
        assertEquals(400, with.status(route, "Cookie", "refresh=" + unreadable + "; refresh=" + good), route);
        assertEquals(Verdict.REVOKED, fake.client().check(good), route + " beside a token that the node refuses");

        List<String> many = Stream.generate(() -> sign(Map.of())).limit(17).toList();
        assertEquals(500, with.status(route, "Cookie", "refresh=" + String.join("; refresh=", many)), route);
        assertEquals(Verdict.ACTIVE, fake.client().check(many.get(0)), route + " with too many tokens");
    }

    private void logOutBesideAGateway(String way) {
        String token = sign(Map.of());
        String gateway = sign(Map.of());
        String route = "POST /" + way + "/logout";
        assertEquals(302, with.status(route, Ways.HEADER, token, "Authorization", "Bearer " + gateway), route);
        assertEquals(Verdict.REVOKED, fake.client().check(token), route + ": the user's token");
        assertEquals(Verdict.ACTIVE, fake.client().check(gateway), route + ": the gateway's token");
        logOutWithoutALogin(way);
    }

    private void logOutWithoutALogin(String way) {
        String gateway = sign(Map.of());
        String route = "POST /" + way + "/logout";
        assertEquals(302, with.call(route, gateway).statusCode(), route + " without a login");
        assertEquals(Verdict.ACTIVE, fake.client().check(gateway), route + " without a login: the gateway's token");
    }

    private void inAnOutage() {
        String token = sign(Map.of());
        FakeRevokd.Outage outage = fake.outage();
        try (outage) {
            String open = "POST /accepts/open";
            assertEquals(answer(without, open, token), answer(with, open, token), open + " in an outage");
            for (String route : List.of("GET /accepts/me", "POST /accepts/logout", "DELETE /accepts/open")) {
                assertEquals(503, answer(with, route, token).status, route + " in an outage");
            }
        }
    }

    private static Answer answer(Browser browser, String route, String token, String... more) {
        int before = Ways.VERIFIED.get();
        HttpResponse<String> response = browser.exchange(route, "hello",
                Stream.concat(Stream.of(Ways.HEADER, token), Stream.of(more)).toArray(String[]::new));
        List<String> challenge = response.headers().allValues("WWW-Authenticate").stream()
                .map(value -> value.replace(":" + browser.port(), "")).toList();
        String body = response.body().contains("\"timestamp\"") ? "an error page" : response.body();
        return new Answer(response.statusCode(), challenge, body, Ways.VERIFIED.get() - before);
    }

    private static String sign(Map<String, ?> claims) {
        Map<String, Object> all = new HashMap<>(claims);
        all.put("iss", "https://issuer.example");
        return Node.sign(all);
    }

    private static ConfigurableApplicationContext start(boolean reactive, String excluded) {
        ApplicationContextInitializer<GenericApplicationContext> beans =
                reactive ? ReactiveWays::register : ServletWays::register;
        return new SpringApplicationBuilder(reactive ? ReactiveWays.class : ServletWays.class)
                .web(reactive ? WebApplicationType.REACTIVE : WebApplicationType.SERVLET).initializers(beans)
                .run("--server.address=127.0.0.1", "--server.port=0", "--revokd.public-logouts=none",
                        "--spring.autoconfigure.exclude=" + excluded);
    }

    private static Browser browser(ConfigurableApplicationContext app) {
        return new Browser(app.getEnvironment().getProperty("local.server.port", Integer.class));
    }
}
