package io.github.revokd;

import java.time.Duration;
import java.util.Optional;
import org.junit.jupiter.api.extension.AfterEachCallback;
import org.junit.jupiter.api.extension.BeforeAllCallback;
import org.junit.jupiter.api.extension.BeforeEachCallback;
import org.junit.jupiter.api.extension.ExtensionConfigurationException;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.jupiter.api.extension.ParameterContext;
import org.junit.jupiter.api.extension.ParameterResolver;
import org.junit.jupiter.api.extension.TestInstanceFactoryContext;
import org.junit.jupiter.api.extension.TestInstancePreConstructCallback;
import org.junit.platform.commons.support.AnnotationSupport;

/** Keeps a {@link FakeRevokd} open for a class with {@link WithFakeRevokd}, and for the classes nested in it. */
final class FakeRevokdExtension implements BeforeAllCallback, TestInstancePreConstructCallback, BeforeEachCallback,
        AfterEachCallback, ParameterResolver {
    private FakeRevokd fake;
    private WithFakeRevokd settings;

    /** JUnit closes its store even if the application fails to start. Before 5.13 it knows only CloseableResource. */
    @SuppressWarnings("deprecation")
    private record Closing(FakeRevokd fake) implements AutoCloseable, ExtensionContext.Store.CloseableResource {
        @Override
        public void close() {
            fake.close();
        }
    }

    @Override
    public void beforeAll(ExtensionContext context) {
        open(context);
    }

    /** With the lifecycle PER_CLASS, Spring starts the application before beforeAll. */
    @Override
    public void preConstructTestInstance(TestInstanceFactoryContext factory, ExtensionContext context) {
        open(context);
    }

    @Override
    public void beforeEach(ExtensionContext context) {
        fake.reset();
    }

    /** An outage must not reach the start of the next test's application. */
    @Override
    public void afterEach(ExtensionContext context) {
        fake.reset();
    }

    @Override
    public boolean supportsParameter(ParameterContext parameter, ExtensionContext context) {
        return parameter.getParameter().getType() == FakeRevokd.class;
    }

    @Override
    public Object resolveParameter(ParameterContext parameter, ExtensionContext context) {
        return fake;
    }

    private void open(ExtensionContext context) {
        Optional<WithFakeRevokd> found =
                AnnotationSupport.findAnnotation(context.getRequiredTestClass(), WithFakeRevokd.class);
        if (fake == null) {
            settings = found.orElseThrow();
            fake = FakeRevokd.start(settings.userClaim(), settings.sessionClaim(),
                    Duration.ofSeconds(settings.tokenLifetimeSeconds()), settings.noIssuer());
            context.getStore(ExtensionContext.Namespace.GLOBAL).put(Closing.class, new Closing(fake));
        } else if (!found.orElse(settings).equals(settings)) {
            throw new ExtensionConfigurationException("a nested class cannot change the settings of WithFakeRevokd");
        }
    }
}
