package io.github.revokd.spring;

import org.springframework.security.core.Authentication;
import org.springframework.security.web.server.WebFilterExchange;
import org.springframework.security.web.server.authentication.logout.ServerLogoutHandler;
import reactor.core.publisher.Flux;
import reactor.core.publisher.Mono;

/** Is {@link Logout} for WebFlux, where the user is authenticated first. */
record WebLogout(Hooks hooks, ServerLogoutHandler handlers) implements ServerLogoutHandler, Checked {
    @Override
    public Mono<Void> logout(WebFilterExchange exchange, Authentication user) {
        return Monos.inRequest(request -> {
            Flux<Token> tokens = Flux.fromIterable(Logins.tokens(user, request));
            return handlers.logout(exchange, user).thenMany(tokens).filter(token -> Token.parse(token.value()) != null)
                    .flatMap(token -> Monos.of(hooks.revokd().logoutAsync(token.value()))).then();
        });
    }
}
