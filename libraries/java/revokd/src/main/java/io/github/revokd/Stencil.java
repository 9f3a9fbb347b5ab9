package io.github.revokd;

import static io.github.revokd.Settings.require;
import static java.nio.charset.StandardCharsets.ISO_8859_1;

import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import java.util.stream.Collectors;
import java.util.stream.IntStream;

/** Describes the tokens that differ from one example only in their values, and computes their tags. */
final class Stencil {
    private static final int MAX_PATTERN = 256 << 10; // characters
    private static final int MAX_TAGS = 64;
    // The JDK looks listed characters up in a table, but tests ranges one by one, which takes several times as long.
    private static final String PLAIN = "[ !#-\\[\\]-~]";
    private static final String PLAIN_LISTED = IntStream.rangeClosed(' ', '~').filter(c -> c != '"' && c != '\\')
            .mapToObj(c -> "\\x" + Integer.toHexString(c)).collect(Collectors.joining("", "[", "]"));
    // It also has a tight loop for a repetition without a limit. None is needed while all strings are short.
    private static final int SHORT = 512;
    // It needs stack for each character of a string beyond ASCII, unless the repetition is possessive. No match gives a
    // character back, because none is a quote.
    private static final Pattern CHARACTERS = Pattern.compile("\\)\\{1,[0-9]+}(?=\\)\")");

    final Terms terms;

    private final boolean claims;
    private final String context;
    private final Pattern pattern;
    private final Pattern quick; // the same for a payload whose strings are short
    private final int issuedGroup;
    private final int endGroup;
    private final int[] common;
    private final Hash[] hashes;

    /**
     * What a stencil has read from a token, and the mark of the pages that it has passed, or null. Times are in
     * seconds. With terms and a mark in place of their owners, the cache keeps no former pattern or filter in the heap.
     */
    record Fit(Terms terms, long issued, long end, int[] tags, Object pages) {
        Fit passed(Object mark) {
            return mark == pages ? this : new Fit(terms, issued, end, tags, mark);
        }
    }

    /** Reads a stencil. One that is malformed, or does not give the tags of its example, is an illegal argument. */
    Stencil(Map<?, ?> said, Key example, long position, long sent) {
        terms = new Terms(said, position, sent);
        claims = example.claims();
        context = claims ? example.keyId() : example.text().substring(0, example.text().indexOf('.') + 1);

        String text = Json.text(said.get("pattern"));
        require(text.length() <= MAX_PATTERN, "too long a pattern");
        text = CHARACTERS.matcher(text).replaceAll("$0+");
        pattern = Pattern.compile(text);
        quick = Pattern.compile(
                text.replace(PLAIN + "{1," + SHORT + "}", PLAIN + "+").replace(PLAIN, PLAIN_LISTED));
        int groups = pattern.matcher("").groupCount();
        issuedGroup = (int) Json.number(said.get("issued"), 0, groups);
        endGroup = (int) Json.number(said.get("end"), 1, groups);

        List<?> tags = list(said.get("tags"));
        List<?> begun = list(said.get("hashes"));
        common = tags.stream().mapToInt(Tags::tag).toArray();
        hashes = begun.stream().map(hash -> new Hash(Json.map(hash), groups)).toArray(Hash[]::new);

        byte[] payload = example.payload();
        Fit fit = payload == null ? null : fit(example, payload);
        int[] wanted = begun.stream().mapToInt(hash -> Tags.tag(Json.map(hash).get("tag"))).toArray();
        require(fit != null, "it does not match its example");
        require(Arrays.equals(wanted, Arrays.copyOf(fit.tags, wanted.length)), "it gives other tags than the node");
    }

    boolean hasContext(Key key) {
        return key.claims() == claims
                && (claims ? Objects.equals(context, key.keyId()) : key.text().startsWith(context));
    }

    boolean sameAs(Stencil other) {
        return claims == other.claims && Objects.equals(context, other.context)
                && pattern.pattern().equals(other.pattern.pattern());
    }

    /** Returns null unless the pattern matches. */
    Fit fit(Key key, byte[] payload) {
        try {
            String text = new String(payload, ISO_8859_1);
            Matcher groups = (hasShortStrings(text) ? quick : pattern).matcher(text);
            if (!groups.matches()) {
                return null;
            }

            int[] tags = new int[hashes.length + common.length];
            for (int i = 0; i < hashes.length; i++) {
                tags[i] = hashes[i].tag(key, payload, groups);
            }
            System.arraycopy(common, 0, tags, hashes.length, common.length);
            long issued = issuedGroup == 0 ? 0 : Long.parseLong(groups.group(issuedGroup));
            return new Fit(terms, issued, Long.parseLong(groups.group(endGroup)), tags, null);
        } catch (StackOverflowError tooDeep) { // The JDK recurses for each repetition of a group. The node does not.
            return null;
        } catch (IllegalArgumentException | IndexOutOfBoundsException unusable) { // A group is unset, or no number.
            return null;
        }
    }

    /** Reports whether no more than SHORT characters in a row lack a quote. */
    private static boolean hasShortStrings(String text) {
        int quote = -1;
        while (text.length() - quote - 1 > SHORT) {
            int next = text.lastIndexOf('"', quote + 1 + SHORT);
            if (next == quote) {
                return false;
            }
            quote = next;
        }
        return true;
    }

    /** A list that is missing could hide a revocation, so it does not count as empty. */
    private static List<?> list(Object value) {
        require(value instanceof List<?> list && list.size() <= MAX_TAGS, "a bad list");
        return Json.list(value);
    }
}
