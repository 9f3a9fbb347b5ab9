package io.github.revokd;

import static io.github.revokd.Settings.require;

import java.math.BigDecimal;
import java.math.BigInteger;
import java.net.URI;
import java.net.URL;
import java.time.Instant;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collection;
import java.util.Date;
import java.util.HexFormat;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.UUID;

/** JSON as maps, lists, texts, longs, doubles and booleans. The JDK has none, and the library has no dependencies. */
final class Json {
    private static final int MAX_DEPTH = 64;
    private static final double EXACT = 0x1p53;

    private final String text;
    private int at;

    private Json(String text) {
        this.text = text;
    }

    /** Returns the object in a text, or an empty one if the text is anything else. */
    static Map<?, ?> object(String text) {
        try {
            Json reader = new Json(text);
            Object value = reader.value(0);
            reader.skipBlanks();
            return reader.at == text.length() ? map(value) : Map.of();
        } catch (IllegalArgumentException | IndexOutOfBoundsException malformed) {
            return Map.of();
        }
    }

    static Map<?, ?> map(Object value) {
        return value instanceof Map<?, ?> map ? map : Map.of();
    }

    static List<?> list(Object value) {
        return value instanceof List<?> list ? list : List.of();
    }

    static String text(Object value) {
        return value instanceof String text ? text : "";
    }

    /** Returns an integer within these limits. Anything else is an illegal argument. */
    static long number(Object value, long least, long most) {
        require(value instanceof Long number && number >= least && number <= most, "want an integer in its range");
        return (Long) value;
    }

    /** Times become Unix seconds, as claims have them. A value that JSON cannot hold exactly is an illegal argument. */
    static String write(Object value) {
        StringBuilder out = new StringBuilder();
        write(out, value, 0);
        return out.toString();
    }

    private static void write(StringBuilder out, Object value, int depth) {
        require(depth < MAX_DEPTH, "the values are nested too deeply");
        if (value instanceof String || value instanceof UUID || value instanceof URL || value instanceof URI) {
            quote(out, value.toString());
        } else if (value == null || value instanceof Boolean || value instanceof Long || value instanceof Integer
                || value instanceof Short || value instanceof BigInteger || value instanceof BigDecimal) {
            out.append(value);
        } else if (value instanceof Double number) {
            require(Math.abs(number) < EXACT, "a number may have been rounded");
            out.append(number % 1 == 0 ? Long.toString(number.longValue())
                    : BigDecimal.valueOf(number).toPlainString()); // No stencil reads a time with an exponent.
        } else if (value instanceof Instant time) {
            out.append(time.getEpochSecond());
        } else if (value instanceof Date time) {
            out.append(Math.floorDiv(time.getTime(), 1000));
        } else if (value instanceof Object[] items) {
            write(out, Arrays.asList(items), depth);
        } else if (value instanceof Collection<?> items) {
            String comma = "";
            out.append('[');
            for (Object item : items) {
                write(out.append(comma), item, depth + 1);
                comma = ",";
            }
            out.append(']');
        } else if (value instanceof Map<?, ?> members) {
            String comma = "";
            out.append('{');
            for (Map.Entry<?, ?> member : members.entrySet()) {
                quote(out.append(comma), String.valueOf(member.getKey()));
                write(out.append(':'), member.getValue(), depth + 1);
                comma = ",";
            }
            out.append('}');
        } else {
            throw new IllegalArgumentException("JSON has no form for a " + value.getClass().getName());
        }
    }

    /** Writes only ASCII, so that no encoder replaces half of a surrogate pair. */
    static void quote(StringBuilder out, String text) {
        int plain = 0;
        out.append('"');
        for (int i = 0; i < text.length(); i++) {
            char c = text.charAt(i);
            if (c == '"' || c == '\\') {
                out.append(text, plain, i).append('\\');
                plain = i;
            } else if (c < ' ' || c > '~') {
                out.append(text, plain, i).append("\\u").append(HexFormat.of().toHexDigits(c));
                plain = i + 1;
            }
        }
        out.append(text.substring(plain)).append('"');
    }

    private Object value(int depth) {
        require(depth < MAX_DEPTH, "too deep");
        if (take("{")) {
            Map<String, Object> members = new LinkedHashMap<>();
            while (!take("}")) {
                require((members.isEmpty() || take(",")) && take("\""), "want a name");
                String name = string();
                require(take(":"), "want a colon");
                members.put(name, value(depth + 1));
            }
            return members;
        }
        if (take("[")) {
            List<Object> items = new ArrayList<>();
            while (!take("]")) {
                require(items.isEmpty() || take(","), "want a comma");
                items.add(value(depth + 1));
            }
            return items;
        }
        if (take("\"")) {
            return string();
        }
        if (take("true")) {
            return true;
        }
        if (take("false")) {
            return false;
        }
        return take("null") ? null : number();
    }

    private Object number() {
        int start = at;
        boolean whole = true;
        for (char c = text.charAt(at); isDigit(c) || "-+.eE".indexOf(c) >= 0; c = text.charAt(++at)) {
            whole &= c == '-' || isDigit(c);
        }
        if (whole && at - start < 19) {
            return Long.parseLong(text, start, at, 10);
        }
        return Double.parseDouble(text.substring(start, at));
    }

    private static boolean isDigit(char c) {
        return c >= '0' && c <= '9';
    }

    private String string() {
        String plain = text.substring(at, text.indexOf('"', at));
        if (plain.indexOf('\\') < 0) {
            at += plain.length() + 1;
            return plain;
        }
        StringBuilder out = new StringBuilder();
        for (char c = text.charAt(at++); c != '"'; c = text.charAt(at++)) {
            if (c != '\\') {
                out.append(c);
            } else if (text.charAt(at++) == 'u') {
                out.append((char) HexFormat.fromHexDigits(text, at, at + 4));
                at += 4;
            } else {
                out.append("\"\\/\b\f\n\r\t".charAt("\"\\/bfnrt".indexOf(text.charAt(at - 1))));
            }
        }
        return out.toString();
    }

    private boolean take(String word) {
        skipBlanks();
        boolean found = text.startsWith(word, at);
        at += found ? word.length() : 0;
        return found;
    }

    private void skipBlanks() {
        while (at < text.length() && text.charAt(at) <= ' ') {
            at++;
        }
    }
}
