package io.github.revokd.spring;

import io.github.revokd.Revokd;
import io.github.revokd.RevokdException;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.function.Function;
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
            return handlers.logout(exchange, user)
                    .then(Mono.defer(() -> request.statedLogout ? Mono.empty() : revoke(tokens, request)));
        });
    }

    private Mono<Void> revoke(List<Token> login, Request request) {
        List<Token> others = InferredTokens.beside(login, request);
        Revokd revokd = hooks.revokd();
        Verification verification = Verification.ofInferred(revokd, login, request);
        return revoke(login, true, token -> verification.logOutAsync(verified -> {
            String refresh = InferredTokens.refreshFor(token, login, others);
            return verified.isEmpty() && refresh == null
                    ? revokd.logoutAsync(token) : revokd.writeAsync(Verification.logout(token, refresh, verified));
        })).then(revoke(others, false, revokd::logoutAsync));
    }

    private static Mono<Void> revoke(
            List<Token> tokens, boolean required, Function<String, CompletableFuture<?>> logout) {
        Revocations revocations = new Revocations(tokens, required);
        return Flux.fromIterable(tokens).concatMap(token -> Monos.of(logout.apply(token.value()))
                .onErrorResume(RevokdException.Refused.class, why -> Mono.fromRunnable(() -> revocations.refused(why))))
                .then();
    }
}
