package io.github.revokd;

import java.time.Instant;
import java.util.List;
import java.util.Optional;

/**
 * The result of a write.
 *
 * @param outcome one of "revoked", "covered", "already_expired" and "unblocked"
 * @param after the text for the header Revokd-After. A check that is given it includes the write, in any process
 * @param usableAfter for a revoked user: the time from which new tokens count
 * @param notes advice and warnings of the node
 */
public record Receipt(String outcome, String after, Optional<Instant> usableAfter, List<Note> notes) {
    /** docs/api/refusals.md lists the kinds. */
    public record Note(String kind, String message) { }
}
