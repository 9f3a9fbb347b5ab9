package io.github.revokd;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.GeneralSecurityException;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.Base64;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.UUID;
import javax.crypto.Mac;
import javax.crypto.spec.SecretKeySpec;

/** A real node, from the program that REVOKD_BIN names. */
final class Node extends Program {
    static final String SECRET = "a secret for the tests, of 40 characters";
    static final SecretKeySpec KEY = new SecretKeySpec(SECRET.getBytes(UTF_8), "HmacSHA256");

    final String url;

    private Node(Path directory, int port, List<String> command, String url) {
        super(directory, port, command, Map.of());
        this.url = url;
    }

    /** Returns a node that is not started yet. With tls it has what revokd setup makes. */
    static Node in(Path directory, boolean tls) throws IOException {
        String program = System.getenv("REVOKD_BIN");
        int port = freePort();
        String address = "127.0.0.1:" + port;
        Files.writeString(directory.resolve("secret.txt"), SECRET);
        List<String> command = new ArrayList<>(List.of(program, "agent", "--data-dir", "data", "--api-addr", address));
        if (!tls) {
            command.addAll(List.of("--jwt-secret-file", "secret.txt"));
            return new Node(directory, port, command, "http://" + address);
        }
        run(directory, program, "setup", "--node", "n1=127.0.0.1", "--jwt-secret-file", "secret.txt");
        String gossip = "127.0.0.1:" + freePort();
        command.addAll(List.of("--config", "cluster/nodes/n1/config.yaml", "--api-advertise", address,
                "--gossip-addr", gossip, "--gossip-advertise", gossip));
        String url = Files.readString(directory.resolve("cluster/app/revokd.url")).strip();
        return new Node(directory, port, command, url.replace(":7950", ":" + port));
    }

    /** Returns a node that is not started yet, and has no key unless these flags give it one. */
    static Node with(Path directory, int port, String... flags) {
        List<String> command = new ArrayList<>(List.of(
                System.getenv("REVOKD_BIN"), "agent", "--data-dir", "data", "--api-addr", "127.0.0.1:" + port));
        command.addAll(List.of(flags));
        return new Node(directory, port, command, "http://127.0.0.1:" + port);
    }

    /** Returns the token with the signature of another. */
    static String forge(String token) {
        return token.replaceFirst("\\.[^.]*$", sign().replaceFirst(".*\\.", "."));
    }

    /** Returns a token of a new user and session, unless the claims name them. */
    static String sign(Map<String, ?> more) {
        Instant now = Instant.now();
        Map<String, Object> claims = new HashMap<>(Map.of("sub", UUID.randomUUID(), "sid", UUID.randomUUID(),
                "jti", UUID.randomUUID(), "iat", now, "exp", now.plusSeconds(3600)));
        claims.putAll(more);
        String text = encode(Json.write(Map.of("alg", "HS256")).getBytes(UTF_8)) + "."
                + encode(Json.write(claims).getBytes(UTF_8));
        try {
            Mac mac = Mac.getInstance(KEY.getAlgorithm());
            mac.init(KEY);
            return text + "." + encode(mac.doFinal(text.getBytes(UTF_8)));
        } catch (GeneralSecurityException impossible) {
            throw new IllegalStateException(impossible);
        }
    }

    static String sign() {
        return sign(Map.of());
    }

    /** Returns the settings of a client that waits for a slow machine. */
    Revokd.Builder client() {
        return Revokd.builder().url(url).timeout(Duration.ofSeconds(60));
    }

    @Override
    boolean ready() {
        if (!super.ready()) {
            return false;
        }
        try (Revokd revokd = client().follow(false).build()) {
            return revokd.check(sign()) == Verdict.ACTIVE;
        }
    }

    private static String encode(byte[] data) {
        return Base64.getUrlEncoder().withoutPadding().encodeToString(data);
    }
}
