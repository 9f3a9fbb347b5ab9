package io.github.revokd;

import io.github.revokd.spring.RevokdServerLogoutHandler;
import io.github.revokd.spring.RevokdWebFilter;
import java.util.List;
import java.util.Optional;
import java.util.stream.Stream;
import org.springframework.beans.factory.ObjectProvider;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.context.support.GenericApplicationContext;
import org.springframework.http.ResponseCookie;
import org.springframework.http.ResponseEntity;
import org.springframework.security.authentication.AbstractAuthenticationToken;
import org.springframework.security.authentication.DelegatingReactiveAuthenticationManager;
import org.springframework.security.authentication.ReactiveAuthenticationManager;
import org.springframework.security.authentication.ReactiveAuthenticationManagerResolver;
import org.springframework.security.config.web.server.SecurityWebFiltersOrder;
import org.springframework.security.config.web.server.ServerHttpSecurity;
import org.springframework.security.core.Authentication;
import org.springframework.security.core.context.ReactiveSecurityContextHolder;
import org.springframework.security.core.context.SecurityContext;
import org.springframework.security.core.context.SecurityContextImpl;
import org.springframework.security.oauth2.core.OAuth2AuthenticatedPrincipal;
import org.springframework.security.oauth2.jwt.Jwt;
import org.springframework.security.oauth2.jwt.ReactiveJwtDecoder;
import org.springframework.security.oauth2.server.resource.authentication.BearerTokenAuthenticationToken;
import org.springframework.security.oauth2.server.resource.authentication.JwtIssuerReactiveAuthenticationManagerResolver;
import org.springframework.security.oauth2.server.resource.authentication.JwtReactiveAuthenticationManager;
import org.springframework.security.oauth2.server.resource.authentication.OpaqueTokenReactiveAuthenticationManager;
import org.springframework.security.oauth2.server.resource.introspection.ReactiveOpaqueTokenIntrospector;
import org.springframework.security.web.server.SecurityWebFilterChain;
import org.springframework.security.web.server.authentication.AuthenticationWebFilter;
import org.springframework.security.web.server.context.WebSessionServerSecurityContextRepository;
import org.springframework.security.web.server.util.matcher.ServerWebExchangeMatchers;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.RequestBody;
import org.springframework.web.bind.annotation.RequestHeader;
import org.springframework.web.bind.annotation.RequestMapping;
import org.springframework.web.bind.annotation.RestController;
import org.springframework.web.server.ServerWebExchange;
import org.springframework.web.server.WebFilter;
import reactor.core.publisher.Mono;
import reactor.util.context.Context;

/** Is {@link ServletWays} for WebFlux. */
@EnableAutoConfiguration
@RestController
class ReactiveWays {
    static class Introspector implements ReactiveOpaqueTokenIntrospector {
        @Override
        public Mono<OAuth2AuthenticatedPrincipal> introspect(String token) {
            return Mono.just(token).map(Ways::introspect);
        }
    }

    @GetMapping("/*/me")
    void me() { }

    @RequestMapping("/*/open")
    ResponseEntity<String> open(@RequestHeader(Ways.HEADER) Optional<String> token, @RequestBody String body) {
        return Ways.open(token.orElse("no token"), body);
    }

    static void register(GenericApplicationContext app) {
        app.registerBean("decoder", ReactiveJwtDecoder.class, () -> ReactiveWays::decode);
        app.registerBean("introspector", ReactiveOpaqueTokenIntrospector.class, () -> new Introspector()::introspect);
        app.registerBean("introspector class", Introspector.class, Introspector::new);
        app.registerBean("provider", ReactiveAuthenticationManager.class, ReactiveWays::provider);
        app.registerBean("opaque provider", ReactiveAuthenticationManager.class,
                () -> new OpaqueTokenReactiveAuthenticationManager(new Introspector()));
        app.registerBean("manager", ReactiveAuthenticationManager.class,
                () -> new DelegatingReactiveAuthenticationManager(provider()), bean -> bean.setPrimary(true));
        app.registerBean("lambda", ReactiveAuthenticationManager.class, ReactiveWays::lambda);
        app.registerBean("resolver", ReactiveAuthenticationManagerResolver.class, () -> any -> Mono.just(lambda()));
        app.registerBean("issuers", JwtIssuerReactiveAuthenticationManagerResolver.class, ReactiveWays::issuers);
        ObjectProvider<Revokd> revokd = app.getDefaultListableBeanFactory().getBeanProvider(Revokd.class);
        Stream<List<String>> ways = Stream.of(WaysTest.ROUTES, Ways.FILTERS, List.of("repository"));
        for (String way : ways.flatMap(List::stream).toList()) {
            app.registerBean("/" + way, SecurityWebFilterChain.class,
                    () -> chain(way, app.getBean(ServerHttpSecurity.class), revokd.getIfUnique()));
        }
    }

    static Object call(Object bean, String name, String token) {
        Authentication bearer = new BearerTokenAuthenticationToken(token);
        Mono<?> result = switch (name) {
            case "decoder" -> ((ReactiveJwtDecoder) bean).decode(token);
            case "introspector" -> ((ReactiveOpaqueTokenIntrospector) bean).introspect(token);
            case "introspector class" -> ((Introspector) bean).introspect(token);
            case "resolver", "issuers" -> ((ReactiveAuthenticationManagerResolver<?>) bean).resolve(null)
                    .flatMap(manager -> manager.authenticate(bearer));
            default -> ((ReactiveAuthenticationManager) bean).authenticate(bearer);
        };
        return result.block();
    }

    private static SecurityWebFilterChain chain(String way, ServerHttpSecurity http, Revokd revokd) {
        http.securityMatcher(ServerWebExchangeMatchers.pathMatchers("/" + way + "/**"))
                .csrf(csrf -> csrf.disable())
                .authorizeExchange(all -> all.pathMatchers("/*/open/**", "/*/*/open").permitAll()
                        .anyExchange().authenticated())
                .logout(logout -> logout.logoutUrl("/" + way + "/logout"));
        http.logout(logout -> logout.logoutHandler((sent, user) -> Mono.fromRunnable(
                () -> sent.getExchange().getResponse().addCookie(ResponseCookie.from("refresh").maxAge(0).build()))));
        if (way.equals("stated")) {
            http.logout(logout -> logout.logoutHandler(new RevokdServerLogoutHandler(revokd).refreshCookie("refresh")));
        }
        if (way.equals("repository")) {
            return http.securityContextRepository(new WebSessionServerSecurityContextRepository() {
                @Override
                public Mono<SecurityContext> load(ServerWebExchange exchange) {
                    return user("credentials", exchange, revokd).map(SecurityContextImpl::new);
                }
            }).build();
        }
        if (Ways.FILTERS.contains(way)) {
            WebFilter verifying = (exchange, chain) -> user(way, exchange, revokd)
                    .map(ReactiveSecurityContextHolder::withAuthentication).defaultIfEmpty(Context.empty())
                    .flatMap(context -> chain.filter(exchange).contextWrite(context));
            return http.addFilterAt(verifying, SecurityWebFiltersOrder.AUTHENTICATION).build();
        }
        if (way.endsWith("filter")) {
            return http.addFilterAt(filter(way), SecurityWebFiltersOrder.AUTHENTICATION).build();
        }
        return http.oauth2ResourceServer(server -> {
            server.bearerTokenConverter(ReactiveWays::bearer);
            switch (way) {
                case "bean" -> server.jwt(jwt -> jwt.jwtAuthenticationConverter(ReactiveWays::drop));
                case "decoder" -> server.jwt(
                        jwt -> jwt.jwtDecoder(ReactiveWays::decode).jwtAuthenticationConverter(ReactiveWays::drop));
                case "manager" -> server.jwt(jwt -> jwt.authenticationManager(provider()));
                case "resolver" -> server.authenticationManagerResolver(exchange -> Mono.just(lambda()));
                case "issuers" -> server.authenticationManagerResolver(issuers());
                default -> server.opaqueToken(opaque -> opaque.introspector(new Introspector()));
            }
        }).build();
    }

    private static Mono<Authentication> user(String way, ServerWebExchange exchange, Revokd revokd) {
        Mono<String> verified = Mono.justOrEmpty(token(exchange)).filter(Ways::verifies);
        if (way.equals("accepts") && revokd != null) {
            verified = verified.filterWhen(token -> RevokdWebFilter.accepts(revokd, token));
        }
        return verified.map(token -> Ways.user(way.equals("credentials") ? token : null));
    }

    private static WebFilter filter(String way) {
        if (way.equals("generic-filter")) {
            AuthenticationWebFilter filter = new AuthenticationWebFilter(lambda());
            filter.setServerAuthenticationConverter(ReactiveWays::bearer);
            return filter;
        }
        return (exchange, chain) -> chain.filter(exchange)
                .contextWrite(ReactiveSecurityContextHolder.withAuthentication(Ways.user(token(exchange))));
    }

    private static JwtIssuerReactiveAuthenticationManagerResolver issuers() {
        return new JwtIssuerReactiveAuthenticationManagerResolver(issuer -> Mono.just(lambda()));
    }

    private static ReactiveAuthenticationManager lambda() {
        return provider()::authenticate;
    }

    private static ReactiveAuthenticationManager provider() {
        JwtReactiveAuthenticationManager manager = new JwtReactiveAuthenticationManager(ReactiveWays::decode);
        manager.setJwtAuthenticationConverter(ReactiveWays::drop);
        return manager;
    }

    private static Mono<Jwt> decode(String token) {
        return Mono.just(token).map(Ways::decode);
    }

    private static Mono<AbstractAuthenticationToken> drop(Jwt jwt) {
        return Mono.just(Ways.drop(jwt));
    }

    private static Mono<Authentication> bearer(ServerWebExchange exchange) {
        return Mono.justOrEmpty(token(exchange)).map(BearerTokenAuthenticationToken::new);
    }

    private static String token(ServerWebExchange exchange) {
        return exchange.getRequest().getHeaders().getFirst(Ways.HEADER);
    }
}
