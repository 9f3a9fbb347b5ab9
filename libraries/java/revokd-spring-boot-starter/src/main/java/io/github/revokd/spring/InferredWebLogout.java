package io.github.revokd.spring;

import io.github.revokd.RevokdException;
import java.util.List;
import org.springframework.security.core.Authentication;
import org.springframework.security.web.server.WebFilterExchange;
import org.springframework.security.web.server.authentication.logout.ServerLogoutHandler;
import reactor.core.publisher.Flux;
import reactor.core.publisher.Mono;

/** Is {@link InferredLogout} for WebFlux, where the user is authenticated first. */
record InferredWebLogout(Hooks hooks, ServerLogoutHandler handlers) implements ServerLogoutHandler, Checked {
    @Override
    public Mono<Void> logout(WebFilterExchange exchange, Authentication user) {
        return Monos.inRequest(request -> {
            List<Token> tokens = hooks.places.toLogOut(user, request).stream()
                    .filter(token -> Token.parse(token.value()) != null).toList();
            if (tokens.isEmpty() && request.rejected instanceof RevokdException.Unknown unknown) {
                return Mono.error(unknown);
            }
            return handlers.logout(exchange, user).then(Mono.defer(() -> request.statedLogout ? Mono.empty()
                    : revoke(tokens, true).then(revoke(InferredTokens.beside(tokens, request), false))));
        });
    }

    private Mono<Void> revoke(List<Token> tokens, boolean required) {
        Revocations revocations = new Revocations(tokens, required);
        return Flux.fromIterable(tokens).concatMap(token -> Monos.of(hooks.revokd().logoutAsync(token.value()))
                .onErrorResume(RevokdException.Refused.class, why -> Mono.fromRunnable(() -> revocations.refused(why))))
                .then();
    }
}
