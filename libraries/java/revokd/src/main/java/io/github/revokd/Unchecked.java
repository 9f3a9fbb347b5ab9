package io.github.revokd;

import java.util.concurrent.atomic.AtomicBoolean;

/** Warns once if a process logs tokens out and has never checked one, which usually means that nothing checks. */
final class Unchecked {
    static final AtomicBoolean QUIET = new AtomicBoolean();

    private Unchecked() { }

    /** The cached path need not call it, because a first check finds nothing there. */
    static void noteCheck() {
        QUIET.set(true);
    }

    static void noteLogout(Log log) {
        boolean quiet = QUIET.getAndSet(true);
        if (!quiet) {
            log.warn("unchecked", "this process logs tokens out but has never checked one: unless another process"
                    + " checks them, they stay usable. Test it with revokd doctor --url");
        }
    }
}
