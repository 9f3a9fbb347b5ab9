package io.github.revokd;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.time.Duration;
import java.util.Map;
import java.util.concurrent.CompletableFuture;

/** The user of an application on loopback. */
record Browser(int port) {
    static final String ORIGIN = "https://app.example";

    private static final HttpClient HTTP =
            HttpClient.newBuilder().version(HttpClient.Version.HTTP_1_1).proxy(HttpClient.Builder.NO_PROXY).build();

    record Login(String access, String refresh) {
        static Login of(HttpResponse<String> response) {
            assertEquals(200, response.statusCode(), response.body());
            Map<?, ?> body = Json.object(response.body());
            return new Login((String) body.get("access"), (String) body.get("refresh"));
        }
    }

    CompletableFuture<HttpResponse<String>> send(String route, String token, Map<String, ?> body, String after) {
        HttpRequest.Builder request = request(route, body == null ? "" : Json.write(body));
        if (token != null) {
            request.header("Authorization", "Bearer " + token);
        }
        if (after != null) {
            request.header(Revokd.AFTER, after);
        }
        return HTTP.sendAsync(request.build(), HttpResponse.BodyHandlers.ofString());
    }

    HttpResponse<String> call(String route, String token) {
        return send(route, token, null, null).join();
    }

    /** The headers are names and values in turn. */
    int status(String route, String... headers) {
        return HTTP.sendAsync(request(route, "").headers(headers).build(), HttpResponse.BodyHandlers.discarding())
                .join().statusCode();
    }

    HttpResponse<String> exchange(String route, String body, String... headers) {
        return HTTP.sendAsync(request(route, body).headers(headers).build(), HttpResponse.BodyHandlers.ofString())
                .join();
    }

    int me(String token) {
        return me(token, null);
    }

    int me(String token, String after) {
        return send("GET /me", token, null, after).join().statusCode();
    }

    Login login(String user, String password) {
        return Login.of(send("POST /login", null, Map.of("username", user, "password", password), null).join());
    }

    HttpResponse<String> renew(Login login) {
        return send("POST /refresh", null, Map.of("refresh", login.refresh), null).join();
    }

    private HttpRequest.Builder request(String route, String body) {
        String[] words = route.split(" ");
        return HttpRequest.newBuilder(URI.create("http://127.0.0.1:" + port + words[1]))
                .timeout(Duration.ofMillis(Program.PATIENCE)).header("Content-Type", "application/json")
                .header("Origin", ORIGIN).method(words[0], HttpRequest.BodyPublishers.ofString(body));
    }
}
