package io.github.revokd.spring.fallback;

import java.util.List;
import java.util.Objects;
import java.util.regex.Pattern;
import java.util.stream.Stream;

/** The revoked tokens of a request. A public route that could read them might renew them. */
public record Hidden(List<String> tokens) {
    static final Hidden NONE = new Hidden(List.of());

    private static final Pattern LOGOUT =
            Pattern.compile("(?i)(?<![a-z])(log[-_]?(out|off)|sign[-_]?out)(?![a-z])|^DELETE .*/(session|login)$");
    /** An old token must not end the user's later logins, or those of others. */
    private static final Pattern WIDER =
            Pattern.compile("(?i)(?<![a-z])all|every|other|devices|sessions|global|admin|force|users?/\\{");

    /** Takes the pattern of a route's mapping, or null. A client can write anything into the variables of a path. */
    static boolean isLogout(String method, Object pattern) {
        String route = method + " " + pattern;
        return LOGOUT.matcher(route).find() && !WIDER.matcher(route).find();
    }

    public boolean shows(String text) {
        return text == null || tokens.isEmpty()
                || tokens.stream().noneMatch(token -> text.contains(token) || Search.unescape(text).contains(token));
    }

    List<String> header(String name, List<String> values) {
        return values.stream().map(value -> rest(value, name.equalsIgnoreCase("Cookie") ? ";" : ","))
                .filter(Objects::nonNull).toList();
    }

    /** Returns the other elements of a list, or null if it has none. */
    String rest(String list, String separator) {
        return shows(list) ? list : Stream.of(list.split(separator)).filter(this::shows)
                .reduce((left, right) -> left + separator + right).map(String::strip).orElse(null);
    }
}
