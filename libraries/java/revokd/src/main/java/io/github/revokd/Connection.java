package io.github.revokd;

import java.io.FilterInputStream;
import java.io.IOException;
import java.io.InputStream;
import java.io.OutputStream;
import java.net.InetSocketAddress;
import java.net.Proxy;
import java.net.Socket;
import java.net.SocketTimeoutException;
import java.net.UnknownHostException;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.FutureTask;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import javax.net.ssl.SSLParameters;
import javax.net.ssl.SSLSocket;
import javax.net.ssl.SSLSocketFactory;

/** A connection to a node, for one call at a time. */
final class Connection {
    private static final int FITS_BUFFERS = 16 << 10;

    final ResponseReader reader = new ResponseReader((buffer, at, most) -> this.in.read(buffer, at, most));
    private final Socket tcp = new Tcp();
    private InputStream in;
    private OutputStream out;
    private Deadline deadline;

    /** Reads until the deadline. That happens below TLS, because a handshake does not survive a timeout. */
    private final class Tcp extends Socket {
        Tcp() {
            super(Proxy.NO_PROXY);
        }

        @Override
        public InputStream getInputStream() throws IOException {
            return new FilterInputStream(super.getInputStream()) {
                @Override
                public int read() throws IOException {
                    byte[] one = new byte[1];
                    return read(one, 0, 1) < 0 ? -1 : one[0] & 0xff;
                }

                @Override
                public int read(byte[] buffer, int offset, int length) throws IOException {
                    return deadline.await(millis -> {
                        setSoTimeout(millis);
                        return super.read(buffer, offset, length);
                    });
                }
            };
        }
    }

    void open(Url.Address address, SSLSocketFactory tls, Deadline until) throws IOException {
        deadline = until;
        aside(() -> {
            InetSocketAddress resolved = new InetSocketAddress(address.host(), address.port());
            if (resolved.isUnresolved()) {
                throw new UnknownHostException("the name of the host is not known");
            }
            tcp.setTcpNoDelay(true);
            tcp.connect(resolved);
            return 0;
        });
        Socket socket = tcp;
        if (tls != null) {
            String host = address.host().replaceAll("[\\[\\]]", "");
            SSLSocket secure = (SSLSocket) tls.createSocket(tcp, host, address.port(), true);
            SSLParameters parameters = secure.getSSLParameters();
            parameters.setEndpointIdentificationAlgorithm("HTTPS");
            secure.setSSLParameters(parameters);
            secure.startHandshake();
            socket = secure;
        }
        in = socket.getInputStream();
        out = socket.getOutputStream();
    }

    Response call(byte[] request, Deadline until) throws IOException {
        deadline = until;
        reader.reset();
        if (request.length > FITS_BUFFERS) { // It waits for a node that does not read.
            aside(() -> {
                out.write(request);
                return 0;
            });
        } else {
            out.write(request);
        }
        return reader.read();
    }

    /** Closes below TLS, whose own farewell can block. */
    void close() {
        try {
            tcp.close();
        } catch (IOException ignored) {
            // The connection is of no more use either way.
        }
    }

    /** Waits for a step that cannot be cut into slices. It has a thread of its own, which {@link #close} ends. */
    private void aside(Callable<Integer> step) throws IOException {
        FutureTask<Integer> task = new FutureTask<>(step);
        Threads.daemon(task, "revokd-connection").start();
        deadline.await(millis -> {
            boolean interrupted = Thread.interrupted(); // As with a socket, an interrupt must not prevent a logout.
            try {
                return task.get(millis, TimeUnit.MILLISECONDS);
            } catch (InterruptedException | TimeoutException notYet) {
                interrupted |= notYet instanceof InterruptedException;
                throw new SocketTimeoutException();
            } catch (ExecutionException failed) {
                throw failed.getCause() instanceof IOException error ? error : new IOException(failed.getCause());
            } finally {
                if (interrupted) {
                    Thread.currentThread().interrupt();
                }
            }
        });
    }
}
