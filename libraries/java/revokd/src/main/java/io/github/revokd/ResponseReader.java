package io.github.revokd;

import static java.nio.charset.StandardCharsets.ISO_8859_1;
import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.util.Locale;

/** The part of HTTP/1.1 that a node, or a proxy before it, speaks. java.net.http costs ten times a Redis GET. */
final class ResponseReader {
    private static final int MAX_BYTES = 4 << 20;

    private final Source source;
    private final byte[] buffer = new byte[16 << 10];
    private int start;
    private int end;
    private int received;
    private boolean reusable;

    /** Reads as an InputStream does. */
    interface Source {
        int read(byte[] buffer, int offset, int length) throws IOException;
    }

    ResponseReader(Source source) {
        this.source = source;
    }

    /** Reports whether any byte of the latest answer has arrived. */
    boolean began() {
        return received > 0;
    }

    /** Reports whether the latest answer was whole, and its connection can carry another call. */
    boolean reusable() {
        return reusable;
    }

    void reset() {
        start = 0;
        end = 0;
        received = 0;
        reusable = false;
    }

    Response read() throws IOException {
        String first = line();
        if (!first.startsWith("HTTP/1.") || first.length() < 12) {
            throw new IOException("the answer is not HTTP; is this a revokd node?");
        }
        int status = number(first.substring(9, 12), 10);
        boolean open = first.startsWith("HTTP/1.1");
        boolean chunked = false;
        int length = -1;
        String after = "";
        String time = "";
        for (String line = line(); !line.isEmpty(); line = line()) {
            if (is(line, "Content-Length:")) {
                length = number(value(line), 10);
            } else if (is(line, "Transfer-Encoding:")) {
                chunked = true;
            } else if (is(line, "Connection:")) {
                open &= !line.toLowerCase(Locale.ROOT).contains("close");
            } else if (is(line, "Revokd-After:")) {
                after = value(line);
            } else if (is(line, "Revokd-Time:")) {
                time = value(line);
            }
        }
        if (status < 200) {
            throw new IOException("the answer has the status " + status + "; is this a revokd node?");
        }
        if (!chunked && length == end - start) { // The usual answer arrives at once.
            reusable = open;
            return new Response(status, after, time, new String(buffer, start, length, UTF_8));
        }
        ByteArrayOutputStream body = new ByteArrayOutputStream(512);
        if (chunked) {
            copyChunks(body);
        } else if (length >= 0) {
            copy(body, length);
        } else {
            open = false;
            do {
                copy(body, end - start);
            } while (fill());
        }
        reusable = open && start == end;
        return new Response(status, after, time, body.toString(UTF_8));
    }

    private void copyChunks(ByteArrayOutputStream body) throws IOException {
        for (int size = chunkSize(); size > 0; size = chunkSize()) {
            copy(body, size);
            if (!line().isEmpty()) {
                throw new IOException("a chunk of the answer is malformed");
            }
        }
        String trailer = line();
        while (!trailer.isEmpty()) {
            trailer = line();
        }
    }

    private int chunkSize() throws IOException {
        return number(line().split(";", -1)[0].strip(), 16);
    }

    private void copy(ByteArrayOutputStream body, int length) throws IOException {
        for (int left = length; left > 0;) {
            if (start == end) {
                need();
            }
            int count = Math.min(left, end - start);
            body.write(buffer, start, count);
            start += count;
            left -= count;
        }
    }

    private String line() throws IOException {
        for (int length = 0; ; length++) {
            if (start + length == end) {
                need();
            }
            if (buffer[start + length] == '\n') {
                String line = new String(buffer, start, length, ISO_8859_1).strip();
                start += length + 1;
                return line;
            }
        }
    }

    private void need() throws IOException {
        if (!fill()) {
            throw new IOException("the connection ended before the answer did");
        }
    }

    private boolean fill() throws IOException {
        System.arraycopy(buffer, start, buffer, 0, end - start);
        end -= start;
        start = 0;
        if (end == buffer.length || received > MAX_BYTES) {
            throw new IOException("the answer is too large");
        }
        int count = source.read(buffer, end, buffer.length - end);
        end += Math.max(count, 0);
        received += Math.max(count, 0);
        return count > 0;
    }

    private static boolean is(String line, String name) {
        return line.regionMatches(true, 0, name, 0, name.length());
    }

    private static String value(String line) {
        return line.substring(line.indexOf(':') + 1).strip();
    }

    private static int number(String text, int radix) throws IOException {
        try {
            return Math.toIntExact(Long.parseUnsignedLong(text, radix) & Long.MAX_VALUE);
        } catch (NumberFormatException | ArithmeticException malformed) {
            throw new IOException("a number in the head of the answer is malformed");
        }
    }
}
