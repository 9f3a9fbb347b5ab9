package io.github.revokd;

import java.util.HashMap;
import java.util.Map;

/** Whose tokens a write means. A token must fit all that is given. docs/api/who.md tells which claims count. */
public final class Who {
    final Map<String, String> ids;

    private Who(Map<String, String> ids) {
        this.ids = Map.copyOf(ids);
    }

    public static Who user(String id) {
        return new Who(Map.of()).with("user", id);
    }

    public static Who session(String id) {
        return new Who(Map.of()).with("session", id);
    }

    public static Who client(String id) {
        return new Who(Map.of()).with("client", id);
    }

    public static Who tenant(String id) {
        return new Who(Map.of()).with("tenant", id);
    }

    public Who atClient(String id) {
        return with("client", id);
    }

    public Who inTenant(String id) {
        return with("tenant", id);
    }

    /** Names the issuer, which a node with several needs. The empty text means tokens without iss. */
    public Who issuer(String issuer) {
        return with("issuer", issuer);
    }

    private Who with(String name, String id) {
        // An id that is left out would widen the write.
        Settings.require(id != null && (!id.isEmpty() || name.equals("issuer")),
                name + ": missing: the id is null or empty");
        Map<String, String> more = new HashMap<>(ids);
        more.put(name, id);
        return new Who(more);
    }
}
