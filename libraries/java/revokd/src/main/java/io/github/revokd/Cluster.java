package io.github.revokd;

import java.io.IOException;
import java.net.ConnectException;
import java.net.UnknownHostException;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;

/** Keeps a client with several addresses from believing a single node that is not of their cluster. */
final class Cluster {
    private static final int MISDIRECTED = 421; // what a single node answers to a call that demands a cluster
    private static final long TRUST = 5000; // milliseconds for which it counts after no other address has answered

    private final List<Nodes.Node> nodes;
    private final Clock clock;
    private final Log log;
    private final Runnable forget; // voids what a single node has said
    private final Map<Nodes.Node, Long> trustedUntil = new ConcurrentHashMap<>();
    private volatile boolean seen;

    Cluster(List<Nodes.Node> nodes, Clock clock, Log log, Runnable forget) {
        this.nodes = nodes;
        this.clock = clock;
        this.log = log;
        this.forget = forget;
    }

    /** Sends a call. The refusal of a single node is thrown, so that the caller goes on to the next address. */
    Response post(Nodes.Node node, String path, String headers, String json, Deadline deadline) throws IOException {
        while (true) {
            boolean trusted = !seen && clock.now() < trustedUntil.getOrDefault(node, Clock.NEVER);
            Response response = trusted
                    ? node.send(path, headers, json, deadline) : demand(node, path, headers, json, deadline);
            if (response.status() != MISDIRECTED) {
                return response;
            }
            log.warn("alone " + node, node + ": " + response.refusal());
            if (trusted || seen || !nodes.stream().allMatch(one -> one == node || vacant(one, response, deadline))) {
                throw new IOException(response.refusal());
            }
            trustedUntil.put(node, clock.now() + TRUST);
        }
    }

    /** Reports whether an address has nothing behind it, or the node that has sent this refusal. */
    private boolean vacant(Nodes.Node other, Response refusal, Deadline deadline) {
        try {
            Response response = demand(other, "/v1/sync", "", "{}", deadline);
            return response.status() == MISDIRECTED && response.body().equals(refusal.body());
        } catch (IOException error) { // The kernel's own timeout is a ConnectException too.
            return error instanceof UnknownHostException
                    || error instanceof ConnectException && String.valueOf(error.getMessage()).contains("refused");
        }
    }

    private Response demand(Nodes.Node node, String path, String headers, String json, Deadline deadline)
            throws IOException {
        Response response = node.send(path, headers + "\r\nRevokd-Cluster: 1", json, deadline);
        if (!seen && response.status() == 200) {
            seen = true;
            if (!trustedUntil.isEmpty()) {
                forget.run();
            }
        }
        return response;
    }
}
