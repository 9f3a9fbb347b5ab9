package io.github.revokd;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.nio.file.Path;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Executor;
import java.util.concurrent.Executors;
import java.util.function.UnaryOperator;

/** The service that libraries/conformance drives: Service SOURCES threads|async|virtual. */
public final class Service {
    private final Path sources;
    private final boolean async;
    private UnaryOperator<Map<?, ?>> commands;

    private Service(Path sources, boolean async) {
        this.sources = sources;
        this.async = async;
    }

    public static void main(String[] args) throws IOException, ReflectiveOperationException {
        Service service = new Service(Path.of(args[0]), args[1].equals("async"));
        Executor threads = args[1].equals("virtual")
                ? (Executor) Executors.class.getMethod("newVirtualThreadPerTaskExecutor").invoke(null)
                : Executors.newCachedThreadPool(task -> Threads.daemon(task, "command"));
        BufferedReader in = new BufferedReader(new InputStreamReader(System.in, UTF_8));
        for (String line = in.readLine(); line != null; line = in.readLine()) {
            Map<?, ?> command = Json.object(line);
            if (List.of("check", "write", "rotate", "watch").contains(Json.text(command.get("do")))) {
                threads.execute(() -> service.run(command));
            } else {
                service.run(command);
            }
        }
    }

    private void run(Map<?, ?> command) {
        Map<Object, Object> answer = new HashMap<>(Map.of("id", command.get("id")));
        try {
            if (command.get("do").equals("create")) {
                if (commands != null) {
                    commands.apply(Map.of("do", "close"));
                }
                commands = command.get("off") instanceof String rule ? Bugs.load(sources, rule, async)
                        : new Commands(async);
            }
            answer.putAll(commands.apply(command));
        } catch (IOException | ReflectiveOperationException | RuntimeException error) {
            answer.put("error", error.toString());
        }
        System.out.println(Json.write(answer));
    }
}
