package io.github.revokd;

import static io.github.revokd.Settings.require;
import static java.nio.charset.StandardCharsets.ISO_8859_1;

import java.io.ByteArrayInputStream;
import java.io.IOException;
import java.io.InputStream;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.GeneralSecurityException;
import java.security.KeyStore;
import java.security.cert.Certificate;
import java.security.cert.CertificateException;
import java.security.cert.CertificateFactory;
import java.util.List;
import javax.net.ssl.KeyManager;
import javax.net.ssl.SSLContext;
import javax.net.ssl.SSLSocketFactory;
import javax.net.ssl.TrustManagerFactory;

/** The authorities that the library trusts, and its own certificate. */
final class Tls {
    private Tls() { }

    /** Returns null for a URL without TLS. Without any authority, those of the JDK count. */
    static SSLSocketFactory sockets(Url url, Path caFile, KeyManager[] keys) {
        if (!url.tls()) {
            require(caFile == null && keys == null, "conflict: http has no TLS, so it takes no caFile and no keys");
            return null;
        }
        try {
            KeyStore store = KeyStore.getInstance("PKCS12");
            store.load(null, null);
            for (Certificate authority : caFile == null ? url.authorities() : read(caFile)) {
                store.setCertificateEntry("authority " + store.size(), authority);
            }
            TrustManagerFactory trust = TrustManagerFactory.getInstance(TrustManagerFactory.getDefaultAlgorithm());
            trust.init(store.size() == 0 ? null : store);
            SSLContext context = SSLContext.getInstance("TLS");
            context.init(keys, trust.getTrustManagers(), null);
            return context.getSocketFactory();
        } catch (GeneralSecurityException | IOException error) {
            throw new IllegalArgumentException("TLS cannot be set up: " + error, error);
        }
    }

    private static List<Certificate> read(Path file) {
        try {
            String text = Files.readString(file, ISO_8859_1);
            int start = text.indexOf("-----BEGIN CERTIFICATE"); // The JDK stumbles over a byte order mark.
            if (start < 0) {
                throw new CertificateException("the file has none");
            }
            InputStream pem = new ByteArrayInputStream(text.substring(start).strip().getBytes(ISO_8859_1));
            return List.copyOf(CertificateFactory.getInstance("X.509").generateCertificates(pem));
        } catch (CertificateException | IOException error) {
            throw new IllegalArgumentException("caFile: want certificates in PEM: " + error, error);
        }
    }
}
