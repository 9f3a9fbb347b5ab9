package io.github.revokd.spring.fallback;

import java.util.List;
import java.util.Objects;
import java.util.stream.Stream;

/** The revoked tokens of a request. A public route that could read them might renew them. */
public record Hidden(List<String> tokens) {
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
