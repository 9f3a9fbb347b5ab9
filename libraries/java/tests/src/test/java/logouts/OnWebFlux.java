package logouts;

import io.github.revokd.Revokd;
import io.github.revokd.spring.RevokdWebFilter;
import java.util.List;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.context.support.GenericApplicationContext;
import org.springframework.http.HttpCookie;
import org.springframework.security.authentication.ReactiveAuthenticationManager;
import org.springframework.security.config.web.server.SecurityWebFiltersOrder;
import org.springframework.security.config.web.server.ServerHttpSecurity;
import org.springframework.security.core.context.ReactiveSecurityContextHolder;
import org.springframework.security.core.context.SecurityContext;
import org.springframework.security.core.context.SecurityContextImpl;
import org.springframework.security.oauth2.jwt.NimbusReactiveJwtDecoder;
import org.springframework.security.oauth2.server.resource.authentication.BearerTokenAuthenticationToken;
import org.springframework.security.web.server.SecurityWebFilterChain;
import org.springframework.security.web.server.authentication.AuthenticationWebFilter;
import org.springframework.security.web.server.authentication.logout.HttpStatusReturningServerLogoutSuccessHandler;
import org.springframework.security.web.server.context.WebSessionServerSecurityContextRepository;
import org.springframework.security.web.server.util.matcher.ServerWebExchangeMatchers;
import org.springframework.web.bind.annotation.RestController;
import org.springframework.web.server.ServerWebExchange;
import org.springframework.web.server.WebFilter;
import reactor.core.publisher.Mono;
import reactor.util.context.Context;

@EnableAutoConfiguration
@RestController
class OnWebFlux extends Routes {
    static void register(GenericApplicationContext app, List<String> ways) {
        ways.forEach(way -> app.registerBean(way, SecurityWebFilterChain.class,
                () -> configure(way, app.getBean(ServerHttpSecurity.class), app.getBean(Revokd.class)).build()));
    }

    private static ServerHttpSecurity configure(String way, ServerHttpSecurity http, Revokd revokd) {
        http.securityMatcher(ServerWebExchangeMatchers.pathMatchers("/" + way + "/*")).csrf(csrf -> csrf.disable())
                .authorizeExchange(all -> all.pathMatchers("/*/me").authenticated().anyExchange().permitAll())
                .logout(logout -> logout.logoutUrl("/" + way + "/logout")
                        .logoutSuccessHandler(new HttpStatusReturningServerLogoutSuccessHandler()));
        if (way.equals("stated")) {
            Stated.add(http, revokd);
        }

        return switch (way) {
            case "server" -> http.oauth2ResourceServer(server -> server
                    .bearerTokenConverter(exchange -> token(exchange).map(BearerTokenAuthenticationToken::new))
                    .jwt(jwt -> jwt.jwtDecoder(NimbusReactiveJwtDecoder.withSecretKey(KEY).build())));
            case "repository" -> http.securityContextRepository(new WebSessionServerSecurityContextRepository() {
                @Override
                public Mono<SecurityContext> load(ServerWebExchange exchange) {
                    return token(exchange).filter(Routes::verifies)
                            .map(token -> new SecurityContextImpl(user(token, true)));
                }
            });
            default -> http.addFilterAt(filter(way, revokd), SecurityWebFiltersOrder.AUTHENTICATION);
        };
    }

    private static WebFilter filter(String way, Revokd revokd) {
        if (way.equals("converter")) {
            ReactiveAuthenticationManager manager = sent -> Mono.just(user((String) sent.getCredentials(), false));
            AuthenticationWebFilter filter = new AuthenticationWebFilter(manager);
            filter.setServerAuthenticationConverter(
                    sent -> token(sent).filter(Routes::verifies).map(token -> user(token, true)));
            return filter;
        }
        boolean asks = way.equals("accepts") || way.equals("stated");
        return (exchange, chain) -> token(exchange).filter(Routes::verifies)
                .filterWhen(token -> asks ? RevokdWebFilter.accepts(revokd, token) : Mono.just(true))
                .map(token -> user(token, way.equals("credentials")))
                .map(ReactiveSecurityContextHolder::withAuthentication).defaultIfEmpty(Context.empty())
                .flatMap(context -> chain.filter(exchange).contextWrite(context));
    }

    private static Mono<String> token(ServerWebExchange exchange) {
        HttpCookie cookie = exchange.getRequest().getCookies().getFirst("access");
        return Mono.justOrEmpty(pick(cookie == null ? null : cookie.getValue(),
                exchange.getRequest().getHeaders().getFirst("Authorization")));
    }
}
