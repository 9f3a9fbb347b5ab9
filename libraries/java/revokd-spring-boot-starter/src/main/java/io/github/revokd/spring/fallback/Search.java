package io.github.revokd.spring.fallback;

import java.util.Map.Entry;
import java.util.regex.MatchResult;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import java.util.stream.Stream;

/**
 * Looks for JWTs in a request whose filter has not named its token. That cannot be made safe: a verifier may take
 * spellings that are not found here, such as a blank after a dot. This package is no API: only the starter calls it.
 */
public final class Search {
    private static final Pattern ESCAPE = Pattern.compile("%([2-7]\\p{XDigit})");
    /** Begins as a JSON object does in Base64. */
    private static final Pattern WORD = Pattern.compile("e(?:y[JA]|w[ok0])[\\w.-]+");
    /** Applications have schemes of their own, and many cut off seven characters without looking at the last. */
    private static final Pattern BETWEEN_TOKENS = Pattern.compile("^(?i:bearer)(?:(?=e[wy])|.)|[\\s,]+");

    private Search() { }

    /** Returns the words of a header or a query that may be JWTs. */
    public static Stream<String> in(Entry<String, String> part) {
        return WORD.matcher(unescape(part.getValue())).results().map(MatchResult::group);
    }

    /** Returns all words of a header if it is Authorization. */
    public static Stream<String> inAuthorization(Entry<String, String> header) {
        return header.getKey().equalsIgnoreCase("Authorization") ? BETWEEN_TOKENS.splitAsStream(header.getValue())
                : Stream.empty();
    }

    /** Unlike URLDecoder, it takes any text. */
    static String unescape(String text) {
        return ESCAPE.matcher(text).replaceAll(
                escape -> Matcher.quoteReplacement(Character.toString(Integer.parseInt(escape.group(1), 16))));
    }
}
