package io.github.revokd.spring;

import io.github.revokd.RevokdException;
import java.util.List;

/** The revocations of one logout. Its request may have JWTs of other issuers too, which a node refuses. */
final class Revocations {
    private int spare;

    /** With required, the logout fails if the node refuses every token. */
    Revocations(List<Token> tokens, boolean required) {
        spare = tokens.size() - (required ? 1 : 0);
    }

    /**
     * Asks the decoders about the login, if that is the logout's only token. One of several may be a gateway's, which
     * all users share, and which only the node's refusal saves.
     */
    static Verification verification(List<Token> login, List<Token> others, Request request) {
        boolean alone = login.size() == 1 && others.isEmpty();
        return new Verification(alone ? List.of(login.get(0).value()) : List.of(), request, List.of());
    }

    /** Throws unless the logout can do without that token. */
    void refused(RevokdException.Refused refusal) {
        if (refusal.status() != 400 || spare == 0) {
            throw refusal;
        }
        spare--;
        Doubt.LOGOUT.warnIf(true);
    }
}
