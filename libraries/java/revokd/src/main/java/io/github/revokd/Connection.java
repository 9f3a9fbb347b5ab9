package io.github.revokd;

import java.io.IOException;
import java.io.InputStream;
import java.io.OutputStream;
import java.net.InetSocketAddress;
import java.net.Proxy;
import java.net.Socket;
import java.net.SocketTimeoutException;
import java.net.UnknownHostException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import javax.net.ssl.SSLParameters;
import javax.net.ssl.SSLSocket;
import javax.net.ssl.SSLSocketFactory;

/** A connection to a node, for one call at a time. Deadlines are in the time of {@link Clock#steady}. */
final class Connection {
    private static final int FITS_BUFFERS = 16 << 10;

    private final Socket tcp = new Socket(Proxy.NO_PROXY);
    private final ResponseReader reader = new ResponseReader(this::read);
    private Socket socket = tcp;
    private InputStream in;
    private OutputStream out;
    private long deadline;

    void open(Url.Address address, SSLSocketFactory tls, long until) throws IOException {
        deadline = until;
        InetSocketAddress resolved = new InetSocketAddress(address.host(), address.port());
        if (resolved.isUnresolved()) {
            throw new UnknownHostException("the name of the host is not known");
        }
        tcp.setTcpNoDelay(true);
        tcp.connect(resolved, left());
        if (tls != null) {
            String host = address.host().replaceAll("[\\[\\]]", "");
            SSLSocket secure = (SSLSocket) tls.createSocket(tcp, host, address.port(), true);
            SSLParameters parameters = secure.getSSLParameters();
            parameters.setEndpointIdentificationAlgorithm("HTTPS");
            secure.setSSLParameters(parameters);
            secure.setSoTimeout(left());
            secure.startHandshake();
            socket = secure;
        }
        in = socket.getInputStream();
        out = socket.getOutputStream();
    }

    Response call(byte[] request, long until) throws IOException {
        deadline = until;
        reader.reset();
        if (request.length > FITS_BUFFERS) {
            writeLarge(request);
        } else {
            out.write(request);
        }
        return reader.read();
    }

    boolean answerBegan() {
        return reader.began();
    }

    boolean reusable() {
        return reader.reusable();
    }

    /** Closes below TLS, whose own farewell can block. */
    void close() {
        try {
            tcp.close();
        } catch (IOException ignored) {
            // The connection is of no more use either way.
        }
    }

    /** A write has no timeout, and a large one waits for a node that does not read. */
    private void writeLarge(byte[] request) throws IOException {
        CompletableFuture<Void> written = new CompletableFuture<>();
        written.orTimeout(left(), TimeUnit.MILLISECONDS).exceptionally(late -> {
            close();
            return null;
        });
        try {
            out.write(request);
        } finally {
            written.complete(null);
        }
    }

    private int read(byte[] buffer, int offset, int length) throws IOException {
        socket.setSoTimeout(left());
        return in.read(buffer, offset, length);
    }

    private int left() throws SocketTimeoutException {
        long left = deadline - Clock.steady();
        if (left <= 0) {
            throw new SocketTimeoutException("timed out");
        }
        return (int) left;
    }
}
