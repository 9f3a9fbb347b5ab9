package io.github.revokd;

import java.io.IOException;
import java.time.Instant;
import java.util.ArrayList;
import java.util.HashSet;
import java.util.LinkedHashMap;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.ThreadLocalRandom;

/** Logout, Revoke, Block and Unblock. */
final class Writes {
    static final String SERVICE = "/revokd.v1.RevocationService/";
    static final int TIMEOUTS = 10; // A write waits for disks and other nodes, so it has so many of a check's.

    private static final long LOGOUT_WAIT = 2000; // more for each node, which answers only when a new login works
    private static final int MAX_UNCONFIRMED = 16;
    private static final int ATTEMPTS = 5; // unless there are more nodes
    private static final int START_ATTEMPTS = 20; // once a node has said that it is not ready, because that passes
    private static final Set<String> RETRY = Set.of(
            "unavailable", "resource_exhausted", "aborted", "internal", "unknown", "canceled", "deadline_exceeded");

    private final State state;

    Writes(State state) {
        this.state = state;
    }

    /** Carries out the requests. One that is refused does not stop the others, and is thrown at the end. */
    Receipt write(Write write) {
        List<String> after = new ArrayList<>();
        Set<Receipt.Note> notes = new LinkedHashSet<>();
        Map<?, ?> last = null;
        RevokdException.Refused refused = null;
        for (Map<String, ?> body : write.bodies) {
            try {
                Response response = send(write.method, body);
                after.add(response.receiptAfter());
                state.wrote(response.receiptAfter());
                last = response.json();
                Json.list(last.get("notes")).stream().map(Json::map).forEach(note ->
                        notes.add(new Receipt.Note(Json.text(note.get("kind")), Json.text(note.get("message")))));
            } catch (RevokdException.Refused error) {
                refused = refused == null ? error : refused;
            }
        }
        if (last != null) {
            settle();
        }
        if (refused != null) {
            throw refused;
        }
        notes.forEach(note -> state.log.warn(note.kind(), note.kind() + ": " + note.message()));
        Optional<Instant> usable = Optional.ofNullable(last.get("usableAfter")).map(Json::text).map(Instant::parse);
        if (write.waits && usable.isPresent()) {
            waitUntil(usable.get().toEpochMilli() + 1);
        }
        after.removeIf(String::isEmpty);
        String outcome = Json.text(last.get("outcome")).replace("OUTCOME_", "").toLowerCase(Locale.ROOT);
        return new Receipt(outcome, String.join(",", after), usable, List.copyOf(notes));
    }

    /** Gives other processes the time to hear of a write. */
    void settle() {
        if (state.unconfirmed > MAX_UNCONFIRMED) { // In a process that only writes, no check takes them away.
            state.sync(List.of());
        }
        if (state.settings.standIn() == null) {
            Clock.sleep(state.settings.settle());
        } else {
            state.settings.standIn().changed();
        }
    }

    private void waitUntil(long millis) {
        if (state.settings.standIn() == null) {
            Clock.sleep(Math.min(millis - System.currentTimeMillis(), 10_000));
        } else {
            state.settings.standIn().waitUntil(millis);
        }
    }

    /** Repeats a request unchanged, so that the later cutoff counts. Each node has its turn before any has a second. */
    private Response send(String method, Map<String, ?> request) {
        String body = Json.write(request);
        List<Nodes.Node> tour = state.nodes.tour();
        Map<Nodes.Node, String> errors = new LinkedHashMap<>();
        Set<Nodes.Node> earlier = new HashSet<>(); // of a release without Logout
        boolean logout = method.equals("Logout");
        long wait = logout ? LOGOUT_WAIT : 0;
        long deadline = Clock.steady() + TIMEOUTS * state.settings.timeout();
        int attempts = state.settings.standIn() == null ? Math.max(tour.size(), ATTEMPTS) : 1;
        for (int attempt = 1; attempt <= attempts && Clock.steady() < deadline; attempt++) {
            Nodes.Node node = tour.get((attempt - 1) % tour.size());
            long until = attempt < tour.size() ? Clock.steady() + (deadline - Clock.steady()) * 3 / 10 : deadline;
            // A node that would have to wait longer says so at once, and the logout is not repeated.
            String headers = logout ? "\r\nConnect-Timeout-Ms: " + Math.max(until + wait - Clock.steady(), 1) : "";
            try {
                Response response = node.post(SERVICE + method, headers, body, until + wait);
                if (response.status() == 200 && response.json().get("outcome") instanceof String) {
                    return response;
                }
                RevokdException.Refused refused = response.refused(node);
                errors.put(node, refused.getMessage());
                int status = response.status();
                if (!response.receiptAfter().isEmpty() || refused.kind().equals("ack")) { // The write is in force here.
                    state.wrote(response.receiptAfter());
                }
                if (logout && (status == 404 || status == 501 || refused.kind().equals("earlier_node"))) {
                    earlier.add(node);
                    if (earlier.size() == tour.size()) {
                        String message = "no node has the method Logout: " + refused.getMessage();
                        throw new RevokdException.Refused(message, "unimplemented", "earlier_node");
                    }
                } else if (!RETRY.contains(refused.code()) && status / 100 == 4 && status != 408 && status != 429) {
                    throw refused;
                } else if (refused.kind().equals("not_ready")) {
                    attempts = Math.max(attempts, START_ATTEMPTS);
                } else if (refused.kind().equals("ack")) { // Only another node does better.
                    attempts = tour.size();
                }
            } catch (IOException error) {
                errors.put(node, node.failure(error));
                if (Thread.currentThread().isInterrupted()) {
                    break;
                }
                node.leave();
                deadline += wait; // A silent node must not use up the time of the next one.
            }
            if (attempt >= tour.size() && attempt < attempts) {
                Clock.sleep(ThreadLocalRandom.current().nextLong(50, 100) << Math.min(attempt - tour.size(), 3));
            }
        }
        state.report(List.copyOf(errors.values()));
        throw new RevokdException.Unavailable(
                "no node has confirmed the write, which may have been carried out: " + String.join("; ", errors.values()));
    }
}
