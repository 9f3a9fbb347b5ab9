package io.github.revokd;

import jakarta.servlet.Filter;
import jakarta.servlet.FilterChain;
import jakarta.servlet.ServletException;
import jakarta.servlet.ServletRequest;
import jakarta.servlet.ServletResponse;
import java.io.IOException;
import org.springframework.boot.autoconfigure.AutoConfiguration;
import org.springframework.boot.autoconfigure.condition.ConditionalOnClass;
import org.springframework.boot.autoconfigure.condition.ConditionalOnWebApplication;
import org.springframework.boot.autoconfigure.condition.ConditionalOnWebApplication.Type;
import org.springframework.context.annotation.Configuration;
import org.springframework.core.Ordered;
import org.springframework.security.core.Authentication;
import org.springframework.security.core.context.ReactiveSecurityContextHolder;
import org.springframework.security.core.context.SecurityContextHolder;
import org.springframework.security.oauth2.jwt.Jwt;
import org.springframework.web.server.ServerWebExchange;
import org.springframework.web.server.WebFilter;
import org.springframework.web.server.WebFilterChain;
import reactor.core.publisher.Mono;

/**
 * Spring Security's jwt() and mockJwt() make a Jwt with the value "token" and without times, which no node accepts.
 * These filters tell the fake about it, so that it can be checked, and so that a controller can log it out.
 */
@AutoConfiguration
@ConditionalOnClass(Jwt.class)
class MockJwtConfiguration {
    /** Behind Spring Security, and before the starter's last filter, which does the check. */
    private static final int ORDER = Ordered.LOWEST_PRECEDENCE - 2;

    private static void announce(Authentication authentication) {
        if (authentication == null) {
            return;
        }
        Object found = authentication.getCredentials() instanceof Jwt jwt ? jwt : authentication.getPrincipal();
        if (found instanceof Jwt jwt && !jwt.getTokenValue().matches(".*\\..*\\..*")) {
            FakeRevokd.mock(jwt.getTokenValue(), jwt.getClaims());
        }
    }

    @Configuration(proxyBeanMethods = false)
    @ConditionalOnWebApplication(type = Type.SERVLET)
    static class MockJwtFilter implements Filter, Ordered {
        @Override
        public int getOrder() {
            return ORDER;
        }

        @Override
        public void doFilter(ServletRequest request, ServletResponse response, FilterChain chain)
                throws IOException, ServletException {
            announce(SecurityContextHolder.getContext().getAuthentication());
            chain.doFilter(request, response);
        }
    }

    @Configuration(proxyBeanMethods = false)
    @ConditionalOnWebApplication(type = Type.REACTIVE)
    static class MockJwtWebFilter implements WebFilter, Ordered {
        @Override
        public int getOrder() {
            return ORDER;
        }

        @Override
        public Mono<Void> filter(ServerWebExchange exchange, WebFilterChain chain) {
            return ReactiveSecurityContextHolder.getContext()
                    .doOnNext(security -> announce(security.getAuthentication()))
                    .then(Mono.defer(() -> chain.filter(exchange)));
        }
    }
}
