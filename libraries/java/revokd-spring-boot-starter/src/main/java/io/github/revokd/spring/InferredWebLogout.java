package io.github.revokd.spring;

import io.github.revokd.RevokdException;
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
            request.refuseIfUnchecked();
            return handlers.logout(exchange, user).then(Mono.defer(() -> request.statedLogout ? Mono.empty()
                    : revoke(new Revocations(hooks, hooks.places.toLogOut(user, request), request,
                            Logins.inSession(user, request), request.acceptedLogin(),
                            exchange.getExchange().getResponse().getCookies().keySet()))));
        });
    }

    static Mono<Void> revoke(Revocations revocations) {
        return Flux.fromIterable(revocations.tokens())
                .concatMap(token -> !revocations.due(token) ? Mono.empty() : Monos.of(revocations.revokeAsync(token))
                        .doOnError(RevokdException.Refused.class, refusal -> revocations.refused(token, refusal))
                        .onErrorComplete(RevokdException.Refused.class))
                .then(Mono.fromRunnable(() -> revocations.end(true)));
    }
}
