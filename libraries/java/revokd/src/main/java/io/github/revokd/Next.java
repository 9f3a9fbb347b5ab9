package io.github.revokd;

import java.util.Map;

/**
 * The claims for the new tokens of a renewal. The refresh token needs all three, and the access token at least sid.
 *
 * @param sid the session
 * @param gen the number of renewals since the login
 * @param authTime the claim auth_time: the time of the login in Unix seconds
 */
public record Next(String sid, long gen, long authTime) {
    /** Returns the three by the names of their claims. */
    public Map<String, Object> claims() {
        return Map.of("sid", sid, "gen", gen, "auth_time", authTime);
    }
}
