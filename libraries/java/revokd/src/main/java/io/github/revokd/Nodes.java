package io.github.revokd;

import static java.nio.charset.StandardCharsets.ISO_8859_1;

import java.io.IOException;
import java.net.SocketTimeoutException;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Collections;
import java.util.Deque;
import java.util.List;
import java.util.concurrent.atomic.AtomicReference;

/**
 * The nodes, the one in use, and the credential. The only address of a cluster may be a load balancer. It then counts
 * as several nodes, each with connections of its own.
 */
final class Nodes {
    private static final int LANES = 4; // how often a call may try the only address of a cluster
    private static final int MAX_IDLE = 32; // connections to one node
    private static final long REREAD = 5000; // milliseconds until a new token in the URL's file counts
    private static final long WINDOW = 1000; // for a write to begin, at first: a proxy may give up before the timeout
    private static final long CLOCK_LIFE = 60_000; // milliseconds for which a node's time is extrapolated
    private static final long SEARCH_PAUSE = 2000; // milliseconds between two searches for a node that does not lag

    volatile boolean clustered; // A node has said that it has peers, and no call has failed for good since.
    volatile boolean closed;

    private final Settings settings;
    private final boolean single;
    private final Log log;
    private final List<Node> all;
    private final Cluster cluster;
    private final AtomicReference<Node> current;
    private volatile String token;
    private volatile long tokenRead = Clock.NEVER;
    private long searched = Clock.NEVER;

    /** forget voids what a single node has said, when the other addresses turn out to have a cluster. */
    Nodes(Settings settings, Log log, Runnable forget) {
        this.settings = settings;
        this.log = log;
        token = settings.url().token();
        List<Url.Address> addresses = settings.url().addresses();
        single = addresses.size() == 1;
        all = (single ? Collections.nCopies(LANES, addresses.get(0)) : addresses).stream().map(Node::new).toList();
        cluster = new Cluster(all, settings.clock(), log, forget);
        current = new AtomicReference<>(all.get(0));
    }

    /** Returns all nodes, beginning with the one in use. */
    List<Node> tour() {
        List<Node> tour = new ArrayList<>(all);
        Collections.rotate(tour, -all.indexOf(current.get()));
        return hasOthers() ? tour : tour.subList(0, 1);
    }

    /** Returns one node for each address. */
    List<Node> distinct() {
        return single ? all.subList(0, 1) : all;
    }

    boolean mayBeBalanced() {
        return single && clustered;
    }

    private boolean hasOthers() {
        return !single || clustered;
    }

    Node current() {
        return current.get();
    }

    /** Reports whether the caller is to look for a node that does not lag. If all lag, few calls pay for that. */
    synchronized boolean beginSearch() {
        long now = settings.clock().now();
        boolean due = hasOthers() && now - searched >= SEARCH_PAUSE;
        searched = due ? now : searched;
        return due;
    }

    void close() {
        closed = true;
        all.forEach(Node::disconnect);
    }

    private String token() {
        Url url = settings.url();
        // The addresses are still those of the start.
        if (url.file() != null && url.maySendToken() && settings.clock().now() - tokenRead > REREAD) {
            tokenRead = settings.clock().now();
            try {
                token = Url.read(url.file()).token();
            } catch (IOException | IllegalArgumentException error) {
                log.warn("file", url.file() + " cannot be read, so the earlier token stays in use: " + error);
            }
        }
        return token;
    }

    /** An address, and its idle connections. */
    final class Node {
        private final Url.Address address;
        private final Deque<Connection> idle = new ArrayDeque<>();
        private Connection polling; // It waits for the answer to the follower's long poll.
        private long time;
        private long timeArrived = Clock.NEVER;

        private Node(Url.Address address) {
            this.address = address;
        }

        void use() {
            Node former = current.getAndSet(this);
            if (former != this) {
                former.endPoll();
            }
        }

        /** Turns to the next node, unless another call has done so. */
        void leave() {
            if (hasOthers() && current.compareAndSet(this, all.get((all.indexOf(this) + 1) % all.size()))) {
                endPoll();
            }
        }

        /** Sends JSON that has only ASCII. Each of the headers begins with its line break. */
        Response post(String path, String headers, String json, Deadline deadline) throws IOException {
            Statements.Sent sent = Statements.toSend(json);
            String all = headers + sent.header();
            if (settings.standIn() != null) {
                return settings.standIn().post(path, all, sent.json());
            }
            return single ? send(path, all, sent.json(), deadline)
                    : cluster.post(this, path, all, sent.json(), deadline);
        }

        /**
         * Is post for a write, which the node must not begin after the deadline. A late cutoff would end the user's
         * next login. The deadline is sent in the node's time, which it reports with each check and each late write.
         */
        Response write(String path, String headers, String json, Deadline first, Deadline deadline) throws IOException {
            String head = headers + "\r\nRevokd-Deadline: ";
            // On an event loop, only the quick refusal of the deadline 0 tells a slow node from a silent one.
            long due = first.left() < deadline.left() ? 0 : timeIn(Math.min(deadline.left(), WINDOW));
            Response response = post(path, head + due, json, first);
            if (!response.time().matches("[0-9]{1,18}")) {
                return response;
            }
            noteTime(Long.parseLong(response.time()));
            return post(path, head + timeIn(deadline.left()), json, deadline);
        }

        synchronized void noteTime(long millis) {
            if (millis > 0) {
                time = millis;
                timeArrived = settings.clock().least();
            }
        }

        /** Returns the node's time in so many milliseconds, or 0 if unknown. It errs on the early side. */
        private synchronized long timeIn(long millis) {
            long age = settings.clock().least() - timeArrived;
            return age < CLOCK_LIFE ? time + age + millis : 0;
        }

        /** Is post without the rules of {@link Cluster}. */
        Response send(String path, String headers, String json, Deadline deadline) throws IOException {
            String bearer = token();
            byte[] request = ("POST " + path + " HTTP/1.1\r\nHost: " + address.host() + ":" + address.port()
                    + (bearer.isEmpty() ? "" : "\r\nAuthorization: Bearer ") + bearer + headers
                    + "\r\nContent-Type: application/json\r\nContent-Length: " + json.length() + "\r\n\r\n" + json)
                    .getBytes(ISO_8859_1);
            Connection old = take();
            if (old != null) {
                try {
                    notePoll(old, deadline);
                    return old.call(request, deadline);
                } catch (IOException error) { // The node may have closed the connection while it was idle.
                    if (old.reader.began()) {
                        throw error;
                    }
                    if (deadline.passed()) {
                        throw new SocketTimeoutException("timed out");
                    }
                } finally {
                    putBack(old);
                }
            }
            Connection connection = new Connection();
            try {
                notePoll(connection, deadline);
                connection.open(address, settings.tls(), deadline);
                return connection.call(request, deadline);
            } finally {
                putBack(connection);
            }
        }

        /** Closes the idle connections. */
        void disconnect() {
            for (Connection connection = take(); connection != null; connection = take()) {
                connection.close();
            }
        }

        /** Lets a balancer pick a node anew for the next call. */
        void redial() {
            if (single) {
                disconnect();
            }
        }

        /** Returns the words for a failure of this node. */
        String failure(IOException error) {
            return address + ": " + (error.getMessage() == null ? error : error.getMessage());
        }

        @Override
        public String toString() {
            return address.toString();
        }

        private synchronized Connection take() {
            return idle.poll();
        }

        private synchronized void notePoll(Connection connection, Deadline deadline) {
            polling = deadline.isHeld() ? connection : polling;
        }

        /** Wakes the follower, because every check asks until it has a lease of the next node. */
        private synchronized void endPoll() {
            if (polling != null) {
                polling.close();
            }
        }

        private void putBack(Connection connection) {
            synchronized (this) {
                polling = polling == connection ? null : polling;
                if (connection.reader.reusable() && !closed && idle.size() < MAX_IDLE) {
                    idle.push(connection);
                    return;
                }
            }
            connection.close();
        }
    }
}
