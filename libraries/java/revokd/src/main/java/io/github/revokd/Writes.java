package io.github.revokd;

import java.io.IOException;
import java.time.Instant;
import java.util.ArrayList;
import java.util.LinkedHashMap;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.LongAdder;

/** Logout, Revoke, Block and Unblock. */
final class Writes {
    static final String SERVICE = "/revokd.v1.RevocationService/";
    static final int TIMEOUTS = 10; // A write waits for disks and other nodes, so it has so many of a check's.
    static final long LOGOUT_WAIT = 2000; // more for each node, which answers only when a new login works

    private static final int ATTEMPTS = 5; // unless there are more nodes
    private static final int SURE_ATTEMPTS = 3; // at different nodes, even if silent ones have used up the time
    private static final long LEAST_TIME = 4000; // for a node, because a short timeout must outlast a lease too
    private static final int START_ATTEMPTS = 20; // once a node has said that it is not ready, because that passes
    private static final Set<String> RETRY = Set.of(
            "unavailable", "resource_exhausted", "aborted", "internal", "unknown", "canceled", "deadline_exceeded");

    final LongAdder lost = new LongAdder(); // and not repeated
    volatile boolean mayLackKey = true; // see Keyless.ask

    private final State state;

    Writes(State state) {
        this.state = state;
    }

    /** Carries out the requests. One that is refused does not stop the others, and is thrown at the end. */
    Receipt write(Write write) {
        if (write.bodies.get(0).containsKey("token")) {
            Unchecked.noteLogout(state.log);
        }
        List<String> after = new ArrayList<>();
        Set<Receipt.Note> notes = new LinkedHashSet<>();
        Map<?, ?> last = null;
        RevokdException.Refused refused = null;
        for (Map<String, ?> body : write.requests()) {
            try {
                Response response = send(write.method, body);
                after.add(response.receiptAfter());
                last = response.json();
                Json.list(last.get("notes")).stream().map(Json::map).forEach(note ->
                        notes.add(new Receipt.Note(Json.text(note.get("kind")), Json.text(note.get("message")))));
            } catch (RevokdException.Refused error) {
                state.log.warn("refused " + error.kind(), "a write was refused: " + error.getMessage());
                refused = refused == null ? error : refused;
                if (Keyless.caused(error)) {
                    mayLackKey = true;
                }
            }
        }
        if (last != null || state.pending.count > 0) { // A refused logout may have been stored in part.
            catchUp();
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

    /** Fetches what a write has changed. */
    void catchUp() {
        // Otherwise no cached verdict would count in an outage that follows.
        if (state.pending.count > 0 && state.memory.knowsTokens()) {
            state.sync(List.of());
        }
        if (state.settings.standIn() != null) {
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

    /** Repeats a write that the cluster has lost, for example by a restore. Until it is dropped, no token is active. */
    void repeat(Pending.Entry write) {
        String what = "the cluster has lost a write of this process (" + write.method + ")";
        try {
            if (write.lifted) {
                state.log.warn("lifted", what + ", which is not repeated because an unblock has followed it");
            } else if (write.body == null || write.method.equals("Unblock")) { // It could undo a later block.
                lost.increment();
                state.log.error(what + ", which cannot be repeated safely", null);
            } else {
                state.log.warn("lost", what + ", so it is repeated");
                send(write.method, write.body);
            }
        } catch (RevokdException error) { // The words of a refusal may quote the request.
            lost.increment();
            String why = error instanceof RevokdException.Refused refused
                    ? "was refused: " + refused.code() + " " + refused.kind() : "was not confirmed";
            state.log.error("a revocation is lost: " + what + ", and its repeat " + why, null);
        } finally {
            state.pending.drop(write);
        }
    }

    /** Sends one request, and notes it as pending. */
    private Response send(String method, Map<String, ?> request) {
        if (method.equals("Unblock")) {
            state.pending.lift(request);
        }
        // A node that is cut off keeps its copy to itself. Checks that waited for that would fail on all other nodes.
        List<String> unconfirmed = new ArrayList<>();
        AtomicBoolean interrupted = new AtomicBoolean();
        try {
            Response response = attempt(method, request, unconfirmed, interrupted);
            state.wrote(response.receiptAfter(), method, request);
            return response;
        } catch (RevokdException error) {
            unconfirmed.forEach(after -> state.wrote(after, method, request));
            throw error;
        } finally {
            if (interrupted.get()) {
                Thread.currentThread().interrupt();
            }
        }
    }

    /**
     * Repeats a request unchanged, so that the later cutoff counts. Each node has its turn before any has a second.
     * An interrupt ends only an Unblock. Other writes clear it, because it would close each socket of a virtual thread,
     * and note it in interrupted.
     */
    private Response attempt(
            String method, Map<String, ?> request, List<String> unconfirmed, AtomicBoolean interrupted) {
        String body = Json.write(request);
        boolean revokes = !method.equals("Unblock");
        List<Nodes.Node> tour = state.nodes.tour();
        Map<Nodes.Node, String> errors = new LinkedHashMap<>();
        boolean logout = method.equals("Logout");
        long wait = logout ? LOGOUT_WAIT : 0;
        long loginWait = "LOGOUT_SCOPE_SESSION".equals(request.get("scope")) ? 0 : wait; // That one stores no cutoff.
        Deadline deadline = Deadline.in(TIMEOUTS * state.settings.timeout());
        int attempts = state.settings.standIn() == null ? Math.max(tour.size(), ATTEMPTS) : 1;
        Attempts limit = new Attempts(state, deadline);
        boolean permanent = true;
        int sure = Math.min(tour.size(), SURE_ATTEMPTS);
        for (int attempt = 1; attempt <= attempts && (attempt <= sure || !deadline.passed()); attempt++) {
            boolean cleared = revokes && Thread.interrupted();
            interrupted.compareAndSet(false, cleared);
            Nodes.Node node = tour.get((attempt - 1) % tour.size());
            boolean last = attempt >= tour.size();
            boolean busy = false;
            Deadline whole = deadline.within(Math.max(deadline.plus(wait).left(), LEAST_TIME));
            Deadline usual = last ? whole : Attempts.outlastLease(deadline.share(0.3).plus(loginWait), whole);
            Deadline silent = deadline.within(Attempts.SILENT);
            // A node that the follower or a check has left meanwhile gets no more time than a lease can need.
            Deadline first =
                    limit.first(usual, last).orWhen(() -> !last && silent.passed() && node != state.nodes.current());
            Deadline until = limit.old ? limit.first(usual, last) : usual;
            // A node that would have to wait longer says so at once, and the logout is not repeated.
            String headers = logout ? "\r\nConnect-Timeout-Ms: " + until.left() : "";
            try {
                Response response = node.write(SERVICE + method, headers, body, first, until);
                if (response.status() == 200 && response.json().get("outcome") instanceof String) {
                    state.moveTo(node);
                    state.evidence.refute();
                    state.recovered();
                    return response;
                }
                RevokdException.Refused refused = response.refused(node);
                errors.put(node, refused.getMessage());
                permanent = false;
                int status = response.status();
                busy = status == 429;
                if (!response.receiptAfter().isEmpty() || refused.kind().equals("ack")) { // The write is in force here.
                    unconfirmed.add(response.receiptAfter());
                }
                if (!RETRY.contains(refused.code()) && status / 100 == 4 && status != 408 && !busy) {
                    throw refused;
                } else if (refused.kind().equals("not_ready")) {
                    attempts = Math.max(attempts, START_ATTEMPTS);
                } else if (refused.kind().equals("ack")) { // Only another node does better.
                    attempts = tour.size();
                }
            } catch (IOException error) {
                errors.put(node, node.failure(error));
                permanent &= Outage.isPermanent(error);
                if (Thread.currentThread().isInterrupted()) {
                    if (revokes) {
                        attempts++; // This says nothing about the node.
                        continue;
                    }
                    break;
                }
                node.leave();
                deadline = deadline.plus(wait); // A silent node must not use up the time of the next one.
            }
            boolean outage = (last || limit.end.passed()) && unconfirmed.isEmpty();
            if (outage) {
                limit.fail(permanent);
            }
            if (limit.end.passed() || last && limit.brief && (limit.old || !busy)) { // A busy node is no outage.
                break;
            } else if (last && attempt < attempts) {
                deadline.sleep(ThreadLocalRandom.current().nextLong(50, 100) << Math.min(attempt - tour.size(), 3));
            } else if (outage) {
                attempts += limit.await(deadline) ? tour.size() : 0;
            }
        }
        state.report(List.copyOf(errors.values()));
        state.log.warn("write", "no node has confirmed a write (" + method + ")"); // Its future may be cancelled.
        throw new RevokdException.Unavailable("no node has confirmed the write, which may have been carried out: "
                + String.join("; ", errors.values()), permanent);
    }
}
