package io.github.revokd.spring;

/** The starter has seen that a login could outlive its logout. {@link Refusal} logs the cure, and answers 500. */
final class Bypassed extends IllegalStateException {
    private static final long serialVersionUID = 1;

    Bypassed(String message) {
        super(message);
    }
}
