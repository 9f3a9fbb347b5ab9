package io.github.revokd;

import static io.github.revokd.Settings.require;
import static java.nio.charset.StandardCharsets.UTF_16;
import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.ByteArrayInputStream;
import java.io.IOException;
import java.io.InputStream;
import java.net.InetAddress;
import java.net.URLDecoder;
import java.net.UnknownHostException;
import java.nio.file.Files;
import java.nio.file.InvalidPathException;
import java.nio.file.Path;
import java.security.cert.Certificate;
import java.security.cert.CertificateException;
import java.security.cert.CertificateFactory;
import java.util.ArrayList;
import java.util.Base64;
import java.util.List;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** REVOKD_URL, as "revokd url --help" describes it. The text is a secret, so no error quotes it. */
record Url(boolean tls, List<Address> addresses, String token, List<Certificate> authorities, Path file) {
    private static final int MAX_BYTES = 32 << 10;
    private static final int MAX_ADDRESSES = 64;
    private static final Pattern PARTS = Pattern.compile("(?i)http(s?)://(?:([^?]*)@)?([^?]*?)/?(?:\\?(.*))?");
    private static final Pattern ADDRESS =
            Pattern.compile("(\\[[0-9A-Fa-f:.]+]|[A-Za-z0-9_][A-Za-z0-9._-]{0,252})(?::([0-9]{1,5}))?");

    /** The host of an IPv6 address has its brackets. */
    record Address(String host, int port) {
        boolean isLoopback() {
            return host.equalsIgnoreCase("localhost") || host.matches("127(\\.(25[0-5]|2[0-4]\\d|1?\\d?\\d)){3}")
                    || host.startsWith("[") && literal(host).isLoopbackAddress();
        }

        @Override
        public String toString() {
            return host + ":" + port;
        }
    }

    /** Returns the URL of a text or of a file. The names of the two settings are for errors. */
    static Url find(String url, String file, String urlName, String fileName) {
        String text = bare(url);
        String path = bare(file);
        require(text.isEmpty() || path.isEmpty(), urlName + ", " + fileName + ": conflict: set only one of them");
        require(!text.isEmpty() || !path.isEmpty(),
                urlName + ": missing: set it, as in http://127.0.0.1:7950, or set " + fileName);
        require(!path.contains("://"),
                fileName + ": malformed: want the name of a file; the URL itself belongs in " + urlName);
        try {
            return path.isEmpty() ? parse(text, null) : read(Path.of(path).toAbsolutePath());
        } catch (IOException | InvalidPathException error) {
            // The message has the name, which may be a token, or a URL whose two slashes Path has made one.
            throw new IllegalArgumentException(fileName + ": cannot be read: " + error.getClass().getName());
        } catch (IllegalArgumentException error) {
            throw new IllegalArgumentException((path.isEmpty() ? urlName : fileName) + ": " + error.getMessage());
        }
    }

    static Url read(Path file) throws IOException {
        try (InputStream in = Files.newInputStream(file)) {
            byte[] data = in.readNBytes(2 * MAX_BYTES + 4);
            boolean wide = data.length > 0 && (data[0] == (byte) 0xff || data[0] == (byte) 0xfe); // PowerShell
            return parse(new String(data, wide ? UTF_16 : UTF_8), file);
        }
    }

    static Url parse(String written, Path file) {
        require(written.length() <= MAX_BYTES, "too large: at most " + MAX_BYTES + " bytes");
        String text = bare(written);
        require(text.chars().noneMatch(Character::isWhitespace),
                "malformed: want one line without blanks; it may have been wrapped when it was copied");
        Matcher parts = PARTS.matcher(text);
        require(parts.matches(), "malformed: must begin with http:// or https://, as in http://127.0.0.1:7950");
        boolean tls = !parts.group(1).isEmpty();
        String token = parts.group(2) == null ? "" : token(parts.group(2));
        List<Address> addresses = new ArrayList<>();
        for (String address : parts.group(3).split(",", -1)) {
            addresses.add(address(address, addresses.size() + 1));
        }
        require(addresses.size() <= MAX_ADDRESSES, "out of range: 1 to " + MAX_ADDRESSES + " addresses");
        List<Certificate> authorities = parts.group(4) == null ? List.of() : authorities(parts.group(4), tls);
        Url url = new Url(tls, addresses.stream().distinct().toList(), token, authorities, file);
        require(token.isEmpty() || url.maySendToken(), "a token can be sent only with TLS or to a loopback address");
        return url;
    }

    boolean maySendToken() {
        return tls || addresses.stream().allMatch(Address::isLoopback);
    }

    @Override
    public String toString() {
        return addresses.toString();
    }

    private static String bare(String written) {
        String text = written == null ? "" : written.replace("\ufeff", "").strip();
        return text.matches("(?s)\".*\"|'.*'") ? text.substring(1, text.length() - 1).strip() : text;
    }

    private static String token(String user) {
        String token = user.substring(user.indexOf(':') + 1);
        if (!token.matches(".*%(?!\\p{XDigit}{2}).*")) {
            token = URLDecoder.decode(token.replace("+", "%2B"), UTF_8);
        }
        require(token.matches("[A-Za-z0-9._~+/=-]{1,256}"),
                "the token before the @: malformed: want up to 256 letters, digits and -._~+/=");
        return token;
    }

    private static Address address(String text, int number) {
        String malformed = "address " + number + ": malformed: want host:port or [IPv6]:port, without scheme or path";
        Matcher parts = ADDRESS.matcher(text);
        // A URL that was cut off before its @ must not send the token to a resolver.
        require(parts.matches() && !text.startsWith("rvk_"), malformed);
        int port = parts.group(2) == null ? 7950 : Integer.parseInt(parts.group(2));
        String host = parts.group(1);
        require(port > 0 && port < 65536 && (!host.startsWith("[") || literal(host) != null), malformed);
        return new Address(host, port);
    }

    /** Returns an address in brackets, or null. The JDK asks no resolver about such a text if it has a colon. */
    private static InetAddress literal(String host) {
        try {
            return host.contains(":") ? InetAddress.getByName(host) : null;
        } catch (UnknownHostException malformed) {
            return null;
        }
    }

    private static List<Certificate> authorities(String query, boolean tls) {
        require(query.startsWith("ca=") && !query.contains("&"), "malformed: the only parameter is ca");
        require(tls, "conflict: http has no TLS, so it takes no ca");
        List<Certificate> authorities = new ArrayList<>();
        try {
            for (String text : query.substring(3).split(",", -1)) {
                InputStream der = new ByteArrayInputStream(Base64.getUrlDecoder().decode(text));
                authorities.add(CertificateFactory.getInstance("X.509").generateCertificate(der));
            }
        } catch (CertificateException | IllegalArgumentException malformed) {
            throw new IllegalArgumentException(
                    "ca: malformed: want the certificate of an authority in base64url; is the URL cut off?");
        }
        return authorities;
    }
}
