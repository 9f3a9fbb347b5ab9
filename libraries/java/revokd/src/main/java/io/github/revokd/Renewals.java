package io.github.revokd;

import static java.nio.charset.StandardCharsets.US_ASCII;

import java.io.IOException;
import java.math.BigDecimal;
import java.util.ArrayList;
import java.util.Base64;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.function.BooleanSupplier;

/** The calls for a renewal: a check that asks the voters first, and Rotate. See docs/guide/refresh.md. */
final class Renewals {
    private static final Map<String, Verdict> VERDICTS = Map.of(
            "VERDICT_ACTIVE", Verdict.ACTIVE, "ROTATION_ROTATED", Verdict.ACTIVE, "ROTATION_REPEATED", Verdict.ACTIVE,
            "VERDICT_REVOKED", Verdict.REVOKED, "ROTATION_REVOKED", Verdict.REVOKED,
            "ROTATION_REUSED", Verdict.REVOKED);

    private final State state;
    private final Checks checks;
    private final Writes writes;

    /** The node and its response are null if none has judged the token. */
    private record Result(Verdict verdict, Nodes.Node node, Response response) { }

    Renewals(State state, Checks checks, Writes writes) {
        this.state = state;
        this.checks = checks;
        this.writes = writes;
    }

    Verdict check(Key key, boolean verified) {
        Unchecked.noteCheck();
        Result result = ask("Check", key, verified, Map.of("freshness", "FRESHNESS_NOW"), Long.MAX_VALUE);
        return checks.logged(result.verdict);
    }

    Next rotate(Key key, boolean verified, long grace) {
        Map<String, String> options = Map.of("grace", BigDecimal.valueOf(grace, 3) + "s");
        // A silent node may have spent the token. A call to the next one after the grace period would look like theft.
        Result result = ask("Rotate", key, verified, options, grace / 2);
        Map<?, ?> answer = result.response == null ? Map.of() : result.response.json();
        if ("ROTATION_REUSED".equals(answer.get("outcome"))) {
            state.moveTo(result.node);
            if (key.claims()) { // Revoke takes no claims.
                state.wrote(result.response.receiptAfter(), "Rotate", null);
            } else {
                Write revoke = Write.sessionOf(key.text()).verified(verified ? key.text() : null);
                state.wrote(result.response.receiptAfter(), "Revoke", revoke.requests().get(0));
            }
            writes.catchUp();
            throw new RevokdException.Reused();
        }
        checks.logged(result.verdict).allow();
        Map<?, ?> next = Json.map(answer.get("next"));
        if (next.get("sid") instanceof String sid && next.get("gen") instanceof Long gen) {
            return new Next(sid, gen, next.get("auth_time") instanceof Long time ? time : 0);
        }
        throw new RevokdException.Unknown(
                checks.logged(Verdict.unknown("verdict", "the answer lacks the next claims")));
    }

    /** No node is asked later than most milliseconds after the first. */
    private Result ask(String method, Key key, boolean verified, Map<String, String> options, long most) {
        if (key.unfit() != null) {
            return new Result(key.unfit(), null, null);
        }
        String body = request(key, verified, options);
        Deadline deadline = Deadline.in(Math.min(Writes.TIMEOUTS * state.settings.timeout(), most));
        long began = state.settings.clock().now();
        BooleanSupplier late = () -> state.settings.clock().now() - began >= most; // Stalls count at the nodes too.
        Attempts limit = new Attempts(state, deadline);
        while (true) {
            Result result = askEach(method, body, deadline, limit, late);
            boolean again = result.node == null && !Thread.currentThread().isInterrupted() && limit.await(deadline);
            if (!again || late.getAsBoolean()) {
                return result;
            }
        }
    }

    /** Asks each node at most once, until one has a majority. */
    private Result askEach(String method, String body, Deadline deadline, Attempts limit, BooleanSupplier late) {
        List<Nodes.Node> tour = state.nodes.tour();
        List<String> errors = new ArrayList<>();
        boolean permanent = true;
        for (Nodes.Node node : tour) {
            if (!errors.isEmpty() && (late.getAsBoolean() || limit.end.passed())) {
                break;
            }
            try {
                boolean last = node == tour.get(tour.size() - 1);
                boolean rotates = method.equals("Rotate");
                Deadline share = last ? deadline : deadline.share(1.0 / 3);
                // A reuse revokes, and so waits for leases. But the other nodes need time too.
                long least = rotates ? Math.min(Attempts.SILENT, deadline.share(0.6).left()) : 0;
                Deadline usual = share.left() < least ? deadline.within(least) : share;
                Deadline first = limit.first(usual, last);
                String path = Writes.SERVICE + method;
                Response response = rotates ? node.write(path, "", body, first, limit.old ? first : usual)
                        : node.post(path, "", body, first);
                Verdict verdict = verdict(node, response, rotates ? "outcome" : "verdict");
                if (verdict != null) {
                    if (response.status() == 200) { // A refusal needs no majority.
                        state.evidence.refute();
                    }
                    state.recovered();
                    return new Result(verdict, node, response);
                }
                permanent &= response.unauthorized();
                errors.add(node + ": " + (response.status() == 200 ? "it reaches no majority" : response.refusal()));
            } catch (IOException error) {
                errors.add(node.failure(error));
                permanent &= Outage.isPermanent(error);
                if (Thread.currentThread().isInterrupted()) {
                    break;
                }
                node.leave();
            }
        }
        state.report(errors);
        if (!Thread.currentThread().isInterrupted()) {
            limit.fail(permanent);
        }
        return new Result(Verdict.unanswered(String.join("; ", errors), permanent), null, null);
    }

    /** The whole token travels, because claims alone miss a revocation by the hash of its text. */
    private static String request(Key key, boolean verified, Map<String, String> options) {
        Map<String, String> request = new HashMap<>(options);
        if (key.claims()) {
            request.put("payload", Base64.getEncoder().encodeToString(key.text().getBytes(US_ASCII)));
        } else {
            request.put("token", key.text());
        }
        if (key.keyId() != null) {
            request.put("keyId", key.keyId());
        }
        return Json.write(Statements.add(request, verified ? Set.of(key.text()) : Set.of()));
    }

    /** Returns null if another node may do better. */
    private static Verdict verdict(Nodes.Node node, Response response, String member) {
        if (response.status() != 200) {
            RevokdException.Refused refused = response.refused(node);
            if (!List.of(RevokdException.Refused.INVALID, "failed_precondition").contains(refused.code())) {
                return null;
            }
            // The application has verified the token. If the node cannot, a setting is wrong, which logs nobody out.
            return unknown(refused.kind(), refused.getMessage());
        }
        Map<?, ?> answer = response.json();
        String cause = answer.get("unknownCause") instanceof String text ? text : "verdict";
        Verdict verdict = VERDICTS.get(Json.text(answer.get(member)));
        if (verdict != null || cause.equals("stale") || cause.equals("not_ready")) {
            return verdict;
        }
        return unknown(cause, Json.text(answer.get("hint")));
    }

    private static Verdict unknown(String cause, String hint) {
        return cause.equals("expired") ? Verdict.EXPIRED : Verdict.unknown(cause, hint);
    }
}
