package io.github.revokd.spring;

import static java.nio.charset.StandardCharsets.UTF_8;

import io.github.revokd.RevokdException;
import java.util.Map;
import java.util.regex.Pattern;

/** The answer to a request that has ended with an error of the library. */
record Refusal(int status, Map<String, String> headers, byte[] body) {
    private static final int MAX_CAUSES = 16;
    private static final Pattern SIGNS_OUT = Pattern.compile(
            "(?i)Clear-Site-Data:|Set-Cookie:(?:[^=]*=(\"\")?(;|$)|.*; *(Max-Age=0+(;|$)|Expires=[^;]*1970))");

    /** Reports whether this header of a response makes a browser delete a cookie. */
    static boolean signsOut(String name, String value) {
        return SIGNS_OUT.matcher(name + ":" + value).lookingAt();
    }

    /** Returns null if the error has another cause. */
    static Refusal of(Throwable error) {
        Throwable cause = error;
        for (int depth = 0; cause != null && depth < MAX_CAUSES; depth++) {
            if (cause instanceof RevokdException found) {
                return of(found.status(), found.publicMessage(), found);
            }
            if (cause instanceof Bypassed) { // Spring Security's error page would make 401 of it.
                System.getLogger("revokd").log(System.Logger.Level.ERROR, cause.getMessage());
                return new Refusal(500, Map.of(), body("The server's log says what has failed."));
            }
            cause = cause.getCause();
        }
        return null;
    }

    private static Refusal of(int status, String message, RevokdException error) {
        if (error instanceof RevokdException.Refused) { // The library has logged the other failures.
            System.getLogger("revokd").log(System.Logger.Level.WARNING, error.getMessage());
        }
        Map<String, String> headers = switch (status) {
            case 401 -> Map.of("WWW-Authenticate", "Bearer error=\"invalid_token\"");
            case 503 -> error.temporary() ? Map.of("Retry-After", "1") : Map.of();
            default -> Map.of();
        };
        return new Refusal(status, headers, body(message));
    }

    private static byte[] body(String message) {
        return ("{\"detail\":\"" + message + "\"}").getBytes(UTF_8);
    }
}
