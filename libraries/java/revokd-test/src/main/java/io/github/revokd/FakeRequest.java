package io.github.revokd;

import java.util.List;
import java.util.Map;

/** An object in the body of a call. A member that is not listed is an error, because ignoring it would be a guess. */
record FakeRequest(Map<?, ?> members) {
    static FakeRequest of(Object json, String... imitated) {
        if (!(json instanceof Map<?, ?> members)) {
            throw new NotImitatedError("a request with a member of the wrong type");
        }
        for (Object name : members.keySet()) {
            if (!List.of(imitated).contains(name)) {
                throw new NotImitatedError("the member " + name + " of this request");
            }
        }
        return new FakeRequest(members);
    }

    boolean has(String name) {
        return members.get(name) != null;
    }

    boolean is(String name) {
        return Boolean.TRUE.equals(get(name));
    }

    Object get(String name) {
        return members.get(name);
    }

    /** Returns the empty string for a missing member. */
    String text(String name) {
        if (has(name) && !(get(name) instanceof String)) {
            throw new NotImitatedError("a member " + name + " that is not a string");
        }
        return Json.text(get(name));
    }

    /** Returns one of the choices. The first is the default. */
    String choice(String name, String... choices) {
        if (has(name) && !List.of(choices).contains(get(name))) {
            throw new NotImitatedError("the " + name + " " + get(name));
        }
        return has(name) ? text(name) : choices[0];
    }

    /** Refuses more than one of these members, and none. */
    void requireOneOf(String... names) {
        long given = List.of(names).stream().filter(this::has).count();
        if (given != 1) {
            throw FakeRefusal.invalid(given == 0 ? "missing" : "conflict", "want one of " + String.join(", ", names));
        }
    }

    @Override
    public String toString() {
        return "a request";
    }
}
