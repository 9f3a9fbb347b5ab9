package io.github.revokd;

import java.io.IOException;
import java.net.URL;
import java.net.URLClassLoader;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Map;
import java.util.function.UnaryOperator;
import javax.tools.ToolProvider;

/** The known bugs of the conformance suite. Each replaces texts in a copy of one class of the library. */
final class Bugs {
    private static final String BOTH_CLOCKS =
            "Math.abs(byWall - bySteady) < STEP ? Math.max(bySteady, byWall) : align()";
    private static final Map<String, List<String>> CHANGES = Map.ofEntries(
            bug("slots", "Memory", "changed.get(slot) > entry.position", "false"),
            bug("slot_zero", "Memory", "changed.get(0) <= since", "true"),
            bug("max_lag", "State", "now - known.heard <= settings.maxLag()", "true"),
            bug("lease", "State", "known.isLeased(now)", "true"),
            bug("join", "Checks", "|| !cacheCounts", "", "state.recall(key,", "state.recallRecent(key,"),
            bug("no_quorum", "Answer", "body.get(\"no_quorum\")", "false"),
            bug("fresh", "Memory", "time >= freshUntil", "false"),
            bug("end", "Memory", "time < end", "true"),
            bug("only_grow", "Memory", "Math.max(changed.get(slot), answer.position())", "answer.position()"),
            bug("from_sending", "State", "apply(answer, sent)", "apply(answer, now)", "sent + item", "now + item"),
            bug("late_active", "State", "now >= sent + answer.fresh()", "false"),
            bug("position", "State", "item.verdict(), answer.position()", "item.verdict(), target.position"),
            bug("delete_older", "State", "target.forget(keys.get(i));", ""),
            bug("other_run", "State", "own = answer.run().equals(target.run)", "own = true"),
            bug("after_write", "State", "pending.add(after, method, body);", ""),
            bug("wall_clock", "Clock", BOTH_CLOCKS, "bySteady"),
            bug("monotonic_clock", "Clock", BOTH_CLOCKS, "byWall"),
            bug("short_attempt", "Attempts", "outage.isOld()", "false"),
            bug("after_header", "Revokd", "after == null || after.isEmpty() ?", "true ?"),
            bug("filter_added", "Tags", "added.get(tag)", "0"),
            bug("filter_bloom", "Tags", "first && inBloom(tag)", "false"),
            bug("filter_cutoffs", "Tags", "first ? floor(tag) : 0", "0"),
            bug("filter_floor", "Tags", "floor > fit.issued()", "floor > fit.issued() + 1"),
            bug("filter_tags", "Stencil", "tags.stream().mapToInt(Tags::tag).toArray()", "new int[0]"),
            bug("filter_context", "Stencils", "&& stencil.hasContext(key)", ""),
            bug("filter_life", "Terms", "&& fit.end() >= fit.issued() && fit.end() - fit.issued() <= life", ""),
            bug("filter_earliest", "Terms", "fit.end() >= earliest + age", "true"),
            bug("filter_latest", "Terms", "fit.end() <= latest", "true"),
            bug("filter_position", "Filter", "listed.position < position", "false"),
            bug("filter_revoked", "Memory", "filter != null && !entries.containsKey(key)", "false"),
            bug("filter_example", "Stencil", "require(Arrays.equals(", "require(true || Arrays.equals("),
            bug("auto_lease", "Memory", "filter.needsLease() && time >= end", "false"),
            bug("auto_seen", "Memory", "known == null ? Clock.NEVER : entry.end", "Clock.NEVER"));

    private Bugs() { }

    /** Returns the commands for a library that has this bug. */
    @SuppressWarnings("unchecked") // The class is Commands, but that of another loader.
    static UnaryOperator<Map<?, ?>> load(Path sources, String rule, boolean async)
            throws IOException, ReflectiveOperationException {
        List<String> change = CHANGES.get(rule);
        if (change == null) {
            throw new IllegalArgumentException("no rule has the name " + rule);
        }
        String name = change.get(0) + ".java";
        String source = Files.readString(sources.resolve("io/github/revokd").resolve(name));
        for (int i = 1; i < change.size(); i += 2) {
            int at = source.indexOf(change.get(i));
            if (at < 0 || at != source.lastIndexOf(change.get(i))) {
                throw new IllegalStateException(name + " does not have this text once: " + change.get(i));
            }
            source = source.replace(change.get(i), change.get(i + 1));
        }
        Path directory = Files.createDirectories(Path.of(System.getProperty("java.io.tmpdir"), "bug-" + rule));
        String file = Files.writeString(directory.resolve(name), source).toString();
        String[] arguments = {"-proc:none", "-d", directory.toString(), file};
        if (ToolProvider.getSystemJavaCompiler().run(null, System.err, null, arguments) != 0) {
            throw new IllegalStateException("the bug does not compile");
        }
        URL[] path = {directory.toUri().toURL(), origin(Revokd.class), origin(Commands.class)};
        Class<?> commands = new URLClassLoader(path, ClassLoader.getPlatformClassLoader())
                .loadClass(Commands.class.getName());
        return (UnaryOperator<Map<?, ?>>) commands.getConstructor(boolean.class).newInstance(async);
    }

    private static URL origin(Class<?> type) {
        return type.getProtectionDomain().getCodeSource().getLocation();
    }

    private static Map.Entry<String, List<String>> bug(String rule, String... change) {
        return Map.entry(rule, List.of(change));
    }
}
