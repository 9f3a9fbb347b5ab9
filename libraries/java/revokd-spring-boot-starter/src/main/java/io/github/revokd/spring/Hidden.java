package io.github.revokd.spring;

import io.github.revokd.RevokdException;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.ConcurrentHashMap;
import java.util.stream.Stream;

/** The rejected tokens of a request that goes on. A public route that could read them might renew them. */
final class Hidden {
    private final Map<Token, RevokdException> rejections = new ConcurrentHashMap<>();
    private volatile boolean otherLogin;

    void add(Token token, RevokdException rejection) {
        if (Token.parse(token.value()) != null) { // Any other text may be a part of every header.
            rejections.put(token, rejection);
            otherLogin = false;
        }
    }

    /** The user has logged in without them. So the application gets back those that are not for revokd to judge. */
    void showForeign() {
        otherLogin = true;
    }

    boolean isEmpty() {
        return rejections.isEmpty();
    }

    boolean rejected(Token token) {
        return rejections.containsKey(token);
    }

    /** Returns why a token in this text is hidden, or null. */
    RevokdException reason(String text) {
        if (text == null || isEmpty()) {
            return null;
        }
        String decoded = Token.unescape(text);
        return rejections.keySet().stream()
                .filter(token -> text.contains(token.value()) || decoded.contains(token.value())).map(rejections::get)
                .filter(why -> !otherLogin || why instanceof RevokdException.Revoked || why.temporary())
                .findFirst().orElse(null);
    }

    boolean shows(String text) {
        return reason(text) == null;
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
