package app;

import org.junit.jupiter.api.Nested;
import org.springframework.boot.test.autoconfigure.web.reactive.WebFluxTest;
import org.springframework.boot.test.autoconfigure.web.servlet.AutoConfigureMockMvc;
import org.springframework.boot.test.autoconfigure.web.servlet.WebMvcTest;

/** The annotations of Spring Boot 3. They are in other packages in Spring Boot 4, so the POM picks one class. */
class Boot3Test {
    @Nested
    @AutoConfigureMockMvc
    class Application extends ApplicationCases { }

    @Nested
    @WebMvcTest
    class MvcSlice extends ServletCases { }

    @Nested
    @WebMvcTest
    class NoIssuer extends NoIssuerCases { }

    @Nested
    @WebFluxTest
    class FluxSlice extends ReactiveCases { }
}
