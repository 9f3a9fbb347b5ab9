package io.github.revokd;

import java.util.ArrayList;
import java.util.List;
import java.util.Map;

/** The revocations and blocks of the imitated node. Times are in Unix milliseconds. */
final class FakeRules {
    private static final long ALL = Long.MAX_VALUE;

    private final List<Rule> revocations = new ArrayList<>();
    private final List<Rule> blocks = new ArrayList<>();

    /** Rejects the matching tokens that were issued before the cutoff, except those that a keep matches. */
    private record Rule(Map<String, Object> match, long cutoff, List<Map<String, Object>> keeps, long end) {
        boolean rejects(FakeToken token, long issued, long now) {
            return now <= end && issued < cutoff && fits(match, token)
                    && keeps.stream().noneMatch(keep -> fits(keep, token));
        }
    }

    /** Revokes tokens whatever their age, and reports whether that is news. */
    boolean deny(Map<String, Object> match, long end) {
        return cut(match, ALL, List.of(), end);
    }

    /** Revokes the tokens that were issued before the cutoff, and reports whether that is news. */
    boolean cut(Map<String, Object> match, long cutoff, List<Map<String, Object>> keeps, long end) {
        Rule rule = new Rule(match, cutoff, keeps, wholeSecond(end) + FakeSettings.SLACK);
        boolean covered = revocations.stream().anyMatch(held -> held.match.equals(rule.match)
                && held.cutoff >= rule.cutoff && held.end >= rule.end && held.keeps.isEmpty());
        revocations.add(rule);
        return !covered;
    }

    /** The latest call decides, also if it asks for less. */
    /** Returns false if an earlier block lasts longer. That one stays in force. */
    boolean block(Map<String, Object> match, long end, FakeSettings settings) {
        boolean news = !blocked(match, wholeSecond(end) + 1000, settings);
        blocks.add(new Rule(match, ALL, List.of(), wholeSecond(end) + 999));
        return news;
    }

    void unblock(Map<String, Object> match, FakeSettings settings) {
        blocks.removeIf(block -> same(match, block.match, settings));
    }

    boolean blocked(Map<String, Object> match, long now, FakeSettings settings) {
        return blocks.stream().anyMatch(block -> now <= block.end && same(match, block.match, settings));
    }

    /** issued replaces the token's own time of issue, because a rotation compares that of the login. */
    boolean rejects(FakeToken token, long issued, long now) {
        return revocations.stream().anyMatch(rule -> rule.rejects(token, issued, now))
                || blocks.stream().anyMatch(rule -> rule.rejects(token, issued, now));
    }

    /** Returns the latest cutoff that applies to a token of any age, or 0. */
    long latestCutoff(FakeToken token, long now) {
        return revocations.stream().filter(rule -> rule.cutoff != ALL && rule.rejects(token, FakeToken.UNDATED, now))
                .mapToLong(Rule::cutoff).max().orElse(0);
    }

    static long wholeSecond(long millis) {
        return Math.floorDiv(millis + 999, 1000) * 1000;
    }

    static boolean same(Map<String, Object> written, Map<String, Object> held, FakeSettings settings) {
        return written.keySet().equals(held.keySet()) && written.keySet().stream()
                .allMatch(name -> FakeIds.same(name, written.get(name), held.get(name), settings.userClaim()));
    }

    private static boolean fits(Map<String, Object> match, FakeToken token) {
        boolean all = match.keySet().stream().allMatch(name -> fits(name, match.get(name), token.value(name), token));
        if (all && match.size() == 1 && match.containsKey(FakeToken.TIMES)) {
            throw new NotImitatedError("a check by claims of a revoked token that has no jti, user or session");
        }
        return all;
    }

    private static boolean fits(String name, Object written, Object held, FakeToken token) {
        if (held instanceof List<?> list) {
            return list.stream().anyMatch(item -> fits(name, written, item, token));
        }
        if (held instanceof Map<?, ?> || held instanceof Double) {
            throw new NotImitatedError("a match on the claim " + name + " where that is an object or a float");
        }
        return FakeIds.same(name, written, held, token.settings().userClaim());
    }
}
