package app;

import org.junit.jupiter.api.Nested;
import org.springframework.boot.webflux.test.autoconfigure.WebFluxTest;
import org.springframework.boot.webmvc.test.autoconfigure.AutoConfigureMockMvc;
import org.springframework.boot.webmvc.test.autoconfigure.WebMvcTest;

/** The annotations of Spring Boot 4. They are in other packages in Spring Boot 3, so the POM picks one class. */
class Boot4Test {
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
