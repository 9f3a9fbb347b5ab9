package logouts;

import java.io.PrintStream;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import org.springframework.boot.WebApplicationType;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.context.ApplicationContextInitializer;
import org.springframework.context.support.GenericApplicationContext;
import org.springframework.core.env.StandardEnvironment;
import org.springframework.core.env.SystemEnvironmentPropertySource;

/** Serves the applications that libraries/logouts plays. Each is a filter chain. */
public final class Main {
    private Main() { }

    public static void main(String[] arguments) {
        PrintStream out = System.out;
        System.setOut(System.err);

        List<String> servlet = List.of("unnamed", "credentials", "accepts", "server", "stated");
        List<String> webFlux =
                List.of("unnamed", "credentials", "converter", "repository", "server", "accepts", "stated");

        List<String> listed = new ArrayList<>();
        String first = start(OnServlets.class, WebApplicationType.SERVLET, app -> OnServlets.register(app, servlet));
        servlet.forEach(way -> listed.add(describe("servlet", first, way, "logout logout-request")));
        String second = start(OnWebFlux.class, WebApplicationType.REACTIVE, app -> OnWebFlux.register(app, webFlux));
        webFlux.forEach(way -> listed.add(describe("webflux", second, way, "logout")));
        out.println(listed);
    }

    private static String start(Class<?> app, WebApplicationType type,
            ApplicationContextInitializer<GenericApplicationContext> chains) {
        // It is a variable, because the last release refuses a property that it does not know.
        var logouts = new SystemEnvironmentPropertySource(
                "logouts-systemEnvironment", Map.of("REVOKD_PUBLIC_LOGOUTS", "none"));
        StandardEnvironment environment = new StandardEnvironment();
        environment.getPropertySources().addLast(logouts);
        return new SpringApplicationBuilder(app).web(type).environment(environment).initializers(chains)
                .run("--server.address=127.0.0.1", "--server.port=0", "--logging.level.root=error",
                        "--revokd.max-lag=0", "--revokd.timeout=60",
                        "--revokd.both-tokens=/accepts/renew-both,/accepts/logout-both,/credentials/renew-both,"
                                + "/credentials/logout-both")
                .getEnvironment().getProperty("local.server.port");
    }

    private static String describe(String stack, String port, String way, String logouts) {
        String others = " renew public extend extend-required";
        if (way.equals("accepts") || way.equals("credentials")) {
            others += " renew-both extend-both logout-both";
        }
        String routes = way.equals("stated") ? logouts : logouts + others;
        return """
                {"name":"%s-%s","url":"http://127.0.0.1:%s/%2$s","gateway":true,"routes":["%s"]}"""
                .formatted(stack, way, port, routes.replace(" ", "\",\""));
    }
}
