package io.github.revokd;

import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.function.Consumer;
import java.util.function.UnaryOperator;

/** The commands of libraries/conformance/README.md, for one client. */
public final class Commands implements UnaryOperator<Map<?, ?>> {
    private final boolean async;
    private volatile long[] clocks = {0, 0}; // one array, so that no thread sees one clock move before the other
    private Revokd revokd;

    public Commands(boolean async) {
        this.async = async;
    }

    @Override
    public Map<?, ?> apply(Map<?, ?> command) {
        switch (Json.text(command.get("do"))) {
            case "create" -> {
                create(command);
                return Map.of("can", List.of("follower", "filter"));
            }
            case "check" -> {
                return check(command);
            }
            case "rotate" -> {
                String token = (String) command.get("token");
                return verdict(async ? () -> Threads.join(revokd.rotateAsync(token)) : () -> revokd.rotate(token));
            }
            case "write" -> {
                Receipt receipt = async ? revokd.writeAsync(write(command)).join() : revokd.write(write(command));
                List<String> notes = receipt.notes().stream().map(Receipt.Note::message).toList();
                return Map.of("after", receipt.after(), "notes", notes);
            }
            case "status" -> {
                return status();
            }
            case "watch" -> {
                CompletableFuture<Void> revoked = new CompletableFuture<>();
                revokd.onRevoked((String) command.get("token"), () -> revoked.complete(null));
                revoked.join();
            }
            case "clock" -> clocks =
                    new long[] {clocks[0] + number(command, "monotonic_ms"), clocks[1] + number(command, "wall_ms")};
            case "close" -> revokd.close();
            default -> throw new IllegalArgumentException("no such command");
        }
        return Map.of();
    }

    private void create(Map<?, ?> command) {
        Revokd.Builder builder = Revokd.builder().url((String) command.get("url"));
        builder.follow(Boolean.TRUE.equals(command.get("follower")));
        if (command.get("filter") instanceof Boolean filter) {
            builder.filter(filter);
        }
        time(command, "timeout_ms", builder::timeout);
        time(command, "max_lag_ms", builder::maxLag);
        time(command, "grace_ms", builder::outageGrace);
        if (command.get("memory") instanceof Long bytes) {
            builder.memory(bytes);
        }
        boolean frozen = Boolean.TRUE.equals(command.get("frozen"));
        Clock clock = frozen ? new Clock(() -> clocks[0], () -> clocks[1]) : new Clock();
        revokd = builder.build(clock, Boolean.TRUE.equals(command.get("wait")));
    }

    @SuppressWarnings("unchecked") // The names of a JSON object are texts.
    private Map<?, ?> check(Map<?, ?> command) {
        String token = (String) command.get("token");
        String keyId = (String) command.get("key_id");
        String after = (String) command.get("after");
        Map<String, ?> claims = (Map<String, ?>) command.get("claims");
        Verdict verdict;
        if (claims == null) {
            verdict = async ? revokd.checkAsync(token, after).join() : revokd.check(token, after);
        } else {
            verdict = async ? revokd.checkClaimsAsync(claims, keyId, after).join()
                    : revokd.checkClaims(claims, keyId, after);
        }
        return verdict(verdict::allow);
    }

    private Map<?, ?> status() {
        Status status = revokd.status();
        Map<String, Object> answer = new HashMap<>(Map.of("hits", status.hits(), "following", status.following()));
        revokd.filterStatus().ifPresent(filter -> {
            answer.put("filter", filter.state().name().toLowerCase(Locale.ROOT));
            answer.put("cleared", filter.cleared());
            answer.put("reason", filter.reason().orElse(""));
        });
        return answer;
    }

    private static Map<?, ?> verdict(Runnable call) {
        try {
            call.run();
            return Map.of("verdict", "active");
        } catch (RevokdException.Revoked revoked) {
            return Map.of("verdict", "revoked");
        } catch (RevokdException.Expired expired) {
            return Map.of("verdict", "expired");
        } catch (RevokdException.Unknown unknown) {
            return Map.of("verdict", "unknown", "message", unknown.getMessage());
        }
    }

    private static Write write(Map<?, ?> command) {
        String kind = (String) command.get("kind");
        if (kind.equals("token")) {
            return Write.tokens((String) command.get("token"));
        }
        if (kind.equals("logout")) {
            return Write.logout((String) command.get("token"), null);
        }
        Who who = kind.equals("session") ? Who.session((String) command.get(kind))
                : Who.user((String) command.get("user"));
        if (command.get("issuer") instanceof String issuer) {
            who = who.issuer(issuer);
        }
        return switch (kind) {
            case "block" -> Write.block(who);
            case "unblock" -> Write.unblock(who);
            default -> Write.revoke(who).keep(Json.list(command.get("keep")).toArray(new String[0]));
        };
    }

    private static void time(Map<?, ?> command, String name, Consumer<Duration> setting) {
        if (command.containsKey(name)) {
            setting.accept(Duration.ofMillis(number(command, name)));
        }
    }

    private static long number(Map<?, ?> command, String name) {
        return command.get(name) instanceof Long number ? number : 0;
    }
}
