package io.github.revokd;

import java.lang.annotation.Documented;
import java.lang.annotation.ElementType;
import java.lang.annotation.Inherited;
import java.lang.annotation.Retention;
import java.lang.annotation.RetentionPolicy;
import java.lang.annotation.Target;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.api.parallel.Isolated;
import org.springframework.boot.autoconfigure.ImportAutoConfiguration;

/**
 * Runs the tests of a class with a {@link FakeRevokd}, which they can take as a parameter. Each test starts empty. With
 * Spring Boot it also adds the starter to slices such as WebMvcTest. Without Spring it needs none.
 *
 * <p>The double serves the whole JVM, so JUnit runs no other class in parallel with it.
 *
 * <p>{@code jwt()} sets no {@code iat}. After a logout everywhere, give the next mock an {@code issuedAt}.
 */
@Documented
@Inherited
@Retention(RetentionPolicy.RUNTIME)
@Target(ElementType.TYPE)
@ExtendWith(FakeRevokdExtension.class)
@Isolated // It replaces the nodes of the whole JVM, so no other test may run in parallel.
@ImportAutoConfiguration // of the classes in META-INF/spring/io.github.revokd.WithFakeRevokd.imports
public @interface WithFakeRevokd {
    /** The node's --no-issuer. The double then refuses a token that is not marked as verified, also a mock. */
    boolean noIssuer() default false;

    /** The node's --user-claim. */
    String userClaim() default "sub";

    /** The node's --session-claim. */
    String sessionClaim() default "sid";

    /** The node's --token-lifetime, which tokens without iat need. 0 is none. */
    long tokenLifetimeSeconds() default 0;
}
