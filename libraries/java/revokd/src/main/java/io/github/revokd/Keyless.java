package io.github.revokd;

import java.io.IOException;
import java.util.Map;
import java.util.concurrent.CompletableFuture;

/** What the starter's logouts need beside a node without a key. It is no API, and may change in any release. */
public final class Keyless {
    private Keyless() { }

    /**
     * Asks whether the node lacks a key for tokens. A logout would tell too, but its refusal is logged and audited.
     * After any other answer, or none, the result is false without a call until a write is refused for that reason.
     * A caller that blocks asks in its own thread, so that its logout does not wait behind the queued writes.
     */
    public static CompletableFuture<Boolean> ask(Revokd revokd, String token, boolean blocking) {
        Core core = revokd.own == null ? null : revokd.core(); // A mock has null, and must see no call.
        if (core == null || !core.writes.mayLackKey) {
            return CompletableFuture.completedFuture(false);
        }

        return core.running.callAsync(() -> {
            boolean keyless = explain(core, token);
            core.writes.mayLackKey = keyless;
            return keyless;
        }, blocking ? Runnable::run : core.writePool);
    }

    /** Reports whether the node has refused a token only because it has no key. */
    public static boolean caused(RevokdException.Refused refusal) {
        return "unknown_issuer".equals(refusal.kind()) && "unverified".equals(refusal.valueKind());
    }

    /** Replaces the node's advice in such a refusal, because the caller of an adapter cannot mark a token itself. */
    public static RevokdException.Refused advise(RevokdException.Refused refusal, String advice) {
        String message = "the node has no key, and the logout could not verify a token. If it is authentic, " + advice
                + ". That verifier must return true only for a valid signature. Or give the node the signing key";
        return caused(refusal)
                ? new RevokdException.Refused(message, refusal.code(), refusal.kind(), refusal.valueKind()) : refusal;
    }

    /** Unlike Check, Explain does not count as an invalid token, for which there is an alert. */
    private static boolean explain(Core core, String token) {
        Nodes.Node node = core.state.nodes.tour().get(0);
        try {
            Deadline deadline = Deadline.in(core.settings.timeout());
            return caused(node.post(Writes.SERVICE + "Explain", "", Json.write(Map.of("token", token)), deadline)
                    .refused(node));
        } catch (IOException outage) { // The logout reports it.
            return false;
        }
    }
}
