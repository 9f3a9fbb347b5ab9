package io.github.revokd;

import java.util.Optional;

/**
 * What the {@linkplain Revokd.Builder#filter filter} has done in this process.
 *
 * @param state whether it is in use
 * @param reason why it is not, or else why some of the latest new tokens have needed a call
 * @param cleared checks that it has answered. They also count as hits
 * @param unmatched checks whose token fitted no stencil. A stencil is a node's description of similar tokens
 * @param stencils stencils in memory
 * @param bytes the size of the filter
 */
public record FilterStatus(
        FilterStatus.State state, Optional<String> reason, long cleared, long unmatched, int stencils, long bytes) {
    /** In every state but ON, a node is asked about each new token. */
    public enum State {
        /** The filter has not arrived yet. */
        LOADING,
        /** It is in use. */
        ON,
        /** The credential may not load it. */
        ROLE,
        /** It exceeds the limit of memory. */
        TOO_LARGE,
        /** The node offers none that this library can use. */
        UNSUPPORTED
    }

    static FilterStatus idle(State state, String reason) {
        return new FilterStatus(state, Optional.of(reason), 0, 0, 0, 0);
    }
}
