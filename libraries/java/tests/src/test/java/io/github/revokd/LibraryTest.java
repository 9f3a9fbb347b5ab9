package io.github.revokd;

import static io.github.revokd.Program.until;
import static java.util.concurrent.CompletableFuture.completedFuture;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.GeneralSecurityException;
import java.security.KeyFactory;
import java.security.KeyStore;
import java.security.PrivateKey;
import java.security.cert.Certificate;
import java.security.cert.CertificateFactory;
import java.security.spec.PKCS8EncodedKeySpec;
import java.time.Duration;
import java.time.Instant;
import java.util.Base64;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.BiConsumer;
import java.util.function.Function;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import javax.net.ssl.KeyManagerFactory;
import javax.net.ssl.SSLContext;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

/** What the conformance suite does not ask for, against a real node. */
class LibraryTest {
    @TempDir
    static Path directory;
    private static Node node;
    private static Revokd revokd;

    @BeforeAll
    static void start() throws IOException {
        node = Node.in(directory, false);
        node.start();
        revokd = node.client().build();
    }

    @AfterAll
    static void stop() {
        node.close();
        revokd.close();
    }

    @Test
    void aRefusedTokenDoesNotStopTheOthers() {
        String token = Node.sign();
        RevokdException.Refused refused =
                assertThrows(RevokdException.Refused.class, () -> revokd.revoke("a.b.c", token));
        assertEquals(List.of(400, "malformed"), List.of(refused.status(), refused.kind()));
        assertThrows(RevokdException.Revoked.class, () -> revokd.allow(token));
    }

    @Test
    void theOptionsOfWritesReachTheNode() {
        String user = "Zo\u00eb \"\ud83d\ude00\"";
        String old = Node.sign(Map.of("sub", user));
        Receipt receipt = revokd.write(Write.revoke(Who.user(user)).reason("password_changed").waitUntilUsable());
        assertEquals("revoked", receipt.outcome());
        assertFalse(Instant.now().isBefore(receipt.usableAfter().get()));
        assertEquals(Verdict.REVOKED, revokd.check(old));
        String young = Node.sign(Map.of("sub", user, "tenant_id", "acme"));
        revokd.allow(young);
        revokd.write(Write.block(Who.user(user).inTenant("hooli")).until(Instant.now().plusSeconds(3600)));
        revokd.allow(young);
        revokd.blockUser(user);
        assertEquals(Verdict.REVOKED, revokd.check(young));
        assertEquals("unblocked", revokd.unblockUser(user).outcome());
        assertEquals("revoked", revokd.write(Write.tokens(young).reason("no such")).outcome());
    }

    @Test
    void eachLogoutEndsItsTokensAndTheNextLoginWorks() {
        assertEquals(List.of(false, false, true), activeAfter("one", revokd -> revokd::logout));
        assertEquals(List.of(false, false, false), activeAfter("all", revokd -> revokd::logoutEverywhere));
        assertEquals(List.of(true, true, false), activeAfter("others",
                revokd -> (token, refresh) -> revokd.logoutOtherDevicesAsync(token, refresh).join()));
        assertEquals(List.of(false, false, false),
                activeAfter("reset", revokd -> (token, refresh) -> revokd.logoutUserAsync("reset").join()));
        assertEquals(List.of(false, true, true), activeAfter("half", revokd -> (token, refresh) ->
                assertThrows(RevokdException.Refused.class, () -> revokd.logout(token, "a.b.c"))));
    }

    /** Logs out with two of a user's three tokens, in a client that hears of nothing but its own writes. */
    private static List<Boolean> activeAfter(String user, Function<Revokd, BiConsumer<String, String>> logout) {
        try (Revokd deaf = node.client().follow(false).maxLag(Duration.ofSeconds(300)).build()) {
            List<String> tokens = Stream.generate(() -> Node.sign(Map.of("sub", user))).limit(3).toList();
            tokens.forEach(deaf::allow);
            logout.apply(deaf).accept(tokens.get(0), tokens.get(1));
            String next = Node.sign(Map.of("sub", user));
            List<Boolean> active = tokens.stream().map(token -> deaf.check(token) != Verdict.REVOKED).toList();
            deaf.allow(next);
            return active;
        }
    }

    @Test
    void tabsThatRenewTogetherGetTheSameGeneration() {
        String first = Node.sign(Map.of("sid", "tabs", "auth_time", 1_700_000_000L));
        List<CompletableFuture<Next>> tabs =
                Stream.generate(() -> revokd.rotateAsync(first, Duration.ofSeconds(300))).limit(8).toList();
        Set<Next> answers = tabs.stream().map(CompletableFuture::join).collect(Collectors.toSet());
        assertEquals(Set.of(new Next("tabs", 1, 1_700_000_000L)), answers);
        assertEquals(answers, Set.of(revokd.rotate(first, Duration.ofDays(400))));

        String second = Node.sign(answers.iterator().next().claims());
        assertEquals(2, revokd.rotate(second).gen());
        revokd.allow(second);
        assertThrows(RevokdException.Reused.class, () -> revokd.rotate(first));
        assertEquals(Verdict.REVOKED, revokd.check(second));
        assertEquals(Verdict.REVOKED, revokd.checkNow(second));
        assertEquals(RevokdException.Revoked.class,
                assertThrows(RevokdException.class, () -> revokd.rotate(second)).getClass());
    }

    @Test
    void renewalsTellAnEndedLoginFromAWrongSetting() {
        Instant now = Instant.now();
        String expired = Node.sign(Map.of("iat", now.minusSeconds(7200), "exp", now.minusSeconds(3600)));
        assertThrows(RevokdException.Expired.class, () -> revokd.rotate(expired));
        assertThrows(RevokdException.Expired.class, () -> revokd.allowNow(expired));
        String token = Node.sign();
        String ofAnotherKey = token.substring(0, token.lastIndexOf('.')) + expired.substring(expired.lastIndexOf('.'));
        assertThrows(RevokdException.Unknown.class, () -> revokd.rotate(ofAnotherKey));
        assertEquals(Verdict.ACTIVE, revokd.checkNowAsync(token).join());
        Map<String, ?> claims = Map.of("sid", "claims", "gen", 4, "iat", now, "exp", now.plusSeconds(600));
        assertEquals(5, revokd.rotateClaims(claims, null, Duration.ofSeconds(300)).gen());
    }

    @ParameterizedTest
    @ValueSource(strings = {"api_key_id", "sub", "tenant_id"})
    void aRowIsReadAgainWhenItIsRevoked(String claim) {
        Map<String, ?> claims = Map.of("api_key_id", claim.length(), "sub", "of " + claim, "tenant_id", "at " + claim);
        Map<String, String> table = new HashMap<>(Map.of("key", "write"));
        Function<String, Optional<Rows.Row<String>>> load =
                key -> Optional.ofNullable(table.get(key)).map(scope -> new Rows.Row<>(scope, claims));
        Rows<String> rows = new Rows<>(revokd);
        assertEquals(Optional.of("write"), rows.get("key", null, load::apply));
        table.put("key", "read");
        assertEquals(Optional.of("write"), rows.get("key", null, load::apply));
        assertEquals(Optional.of("write"), rows.getAsync("key", null, key -> completedFuture(null)).join());
        try (Revokd other = node.client().build()) {
            other.write(switch (claim) {
                case "sub" -> Write.revoke(Who.user("of sub"));
                case "tenant_id" -> Write.revoke(Who.tenant("at tenant_id"));
                default -> Write.match(Map.of(claim, claim.length()));
            });
        }
        assertEquals(Optional.of("read"), rows.get("key", null, load::apply));
        table.clear();
        revokd.write(Write.match(claims));
        assertEquals(Optional.empty(), rows.getAsync("key", null, key -> completedFuture(load.apply(key))).join());
    }

    @Test
    void aChangeThatOvertakesTheReadIsNotMissed() {
        Rows<String> rows = new Rows<>(revokd, 10, Duration.ofMinutes(5), Duration.ZERO);
        Map<String, ?> claims = Map.of("api_key_id", "overtaken");
        rows.get("key", null, key -> {
            revokd.write(Write.match(claims).waitUntilUsable());
            return Optional.of(new Rows.Row<>("old", claims));
        });
        assertEquals(Optional.empty(), rows.get("key", null, key -> Optional.empty()));
    }

    @Test
    void rowsHaveLimits() {
        AtomicInteger reads = new AtomicInteger();
        Rows.Loader<Integer, RuntimeException> load =
                key -> Optional.of(new Rows.Row<>(reads.incrementAndGet(), Map.of("api_key_id", key)));
        Rows<Integer> two = new Rows<>(revokd, 2, Duration.ofMinutes(5), Duration.ZERO);
        assertEquals(List.of(1, 2, 1, 3, 2, 4),
                Stream.of("a", "b", "a", "c", "b", "a").map(key -> two.get(key, null, load).get()).toList());
        Rows<Integer> brief = new Rows<>(revokd, 2, Duration.ofMillis(50), Duration.ZERO);
        until("the end of the row", () -> brief.get("a", null, load).get() > 5);
        assertThrows(IllegalArgumentException.class,
                () -> two.get("d", null, key -> Optional.of(new Rows.Row<>(0, Map.of()))));
    }

    @Test
    void tlsTrustsOnlyItsAuthorityAndItsHost(@TempDir Path own, @TempDir Path foreign)
            throws IOException, GeneralSecurityException {
        try (Node secure = Node.in(own, true); Node stranger = Node.in(foreign, true)) {
            secure.start();
            String bare = "https://127.0.0.1:" + secure.port;
            String withToken = secure.url.substring(0, secure.url.indexOf('?'));
            Path authority = own.resolve("cluster/admin/ca.crt");
            Files.writeString(own.resolve("bom.pem"), "\ufeff" + Files.readString(authority).replace("\n", "\r\n"));
            assertEquals("", hint(secure.client().url(withToken).caFile(own.resolve("bom.pem"))));
            assertTrue(hint(secure.client().url(withToken)).contains("PKIX"));
            String otherAuthority = stranger.url.substring(stranger.url.indexOf('?'));
            assertTrue(hint(secure.client().url(withToken + otherAuthority)).contains("PKIX"));
            try (ServerSocket elsewhere = impostor(keys(own.resolve("cluster/nodes/n1"), "n1"))) {
                String url = "https://127.0.0.2:" + elsewhere.getLocalPort();
                assertTrue(hint(secure.client().url(url).caFile(authority)).contains("127.0.0.2 found"));
            }
            assertTrue(hint(secure.client().url(bare).caFile(authority)).contains("status 401"));
            KeyManagerFactory admin = keys(own.resolve("cluster/admin"), "admin");
            assertEquals("", hint(secure.client().url(bare).caFile(authority).keys(admin.getKeyManagers())));
        }
    }

    private static String hint(Revokd.Builder settings) {
        try (Revokd client = settings.follow(false).build()) {
            Verdict verdict = client.check(Node.sign());
            assertFalse(verdict.ofOutage(), "a wrong certificate or credential does not pass by itself");
            return verdict.hint();
        }
    }

    /** Returns a server with a node's certificate, at an address that the certificate does not name. */
    private static ServerSocket impostor(KeyManagerFactory keys) throws IOException, GeneralSecurityException {
        SSLContext context = SSLContext.getInstance("TLS");
        context.init(keys.getKeyManagers(), null, null);
        ServerSocket server =
                context.getServerSocketFactory().createServerSocket(0, 1, InetAddress.getByName("127.0.0.2"));
        Threads.daemon(() -> {
            try (Socket caller = server.accept()) {
                caller.getInputStream().read();
            } catch (IOException expected) {
                // The client ends the handshake.
            }
        }, "impostor").start();
        return server;
    }

    private static KeyManagerFactory keys(Path files, String name) throws IOException, GeneralSecurityException {
        PrivateKey key = KeyFactory.getInstance("EC").generatePrivate(new PKCS8EncodedKeySpec(Base64.getMimeDecoder()
                .decode(Files.readString(files.resolve(name + ".key")).replaceAll("-----.*-----", ""))));
        KeyStore store = KeyStore.getInstance("JKS");
        store.load(null, null);
        try (var pem = Files.newInputStream(files.resolve(name + ".crt"))) {
            Certificate[] chain = {CertificateFactory.getInstance("X.509").generateCertificate(pem)};
            store.setKeyEntry("client", key, new char[0], chain);
        }
        KeyManagerFactory keys = KeyManagerFactory.getInstance("PKIX");
        keys.init(store, new char[0]);
        return keys;
    }
}
