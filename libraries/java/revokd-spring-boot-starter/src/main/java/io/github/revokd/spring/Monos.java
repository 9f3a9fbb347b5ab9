package io.github.revokd.spring;

import io.github.revokd.Revokd;
import io.github.revokd.RevokdException;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.function.Function;
import org.springframework.security.authentication.ReactiveAuthenticationManager;
import org.springframework.security.authentication.ReactiveAuthenticationManagerResolver;
import org.springframework.security.core.Authentication;
import org.springframework.security.oauth2.jwt.Jwt;
import org.springframework.security.oauth2.jwt.ReactiveJwtDecoder;
import reactor.core.publisher.Flux;
import reactor.core.publisher.Mono;
import reactor.core.scheduler.Schedulers;

/** The checks and the wrapped verifiers for WebFlux. None blocks. */
final class Monos {
    private Monos() { }

    static <T> Mono<T> inRequest(Function<Request, Mono<T>> step) {
        return Mono.deferContextual(
                context -> step.apply(context.<Request>getOrEmpty(Request.class).orElseGet(Request::none)));
    }

    static Mono<Void> allow(Revokd revokd, Token token, Function<RevokdException, RuntimeException> denial) {
        return inRequest(request -> of(token.checkAsync(revokd, request))
                .doOnNext(verdict -> token.judge(verdict, request, denial)).then());
    }

    /** Adds the check to an introspector's Mono. Both are Objects, because not every caller has Reactor. */
    static Object introspected(Revokd revokd, Token token, Object principal,
            Function<RevokdException, RuntimeException> denial) {
        Mono<Void> check = token.signed() ? allow(revokd, token, denial)
                : inRequest(request -> Mono.fromRunnable(() -> request.allowed = token));
        return ((Mono<?>) principal).delayUntil(accepted -> check);
    }

    static Mono<Void> judge(Revokd revokd, OwnLogin login, List<Token> tokens, Request request) {
        return Flux.fromIterable(tokens).concatMap(
                token -> of(token.checkAsync(revokd, request)).doOnNext(verdict -> login.judge(token, verdict))).then();
    }

    /** The rest of the request must not occupy a thread that other checks wait for. */
    static <T> Mono<T> of(CompletableFuture<T> call) {
        return call.isDone() ? Mono.fromFuture(call) : Mono.fromFuture(call).publishOn(Schedulers.parallel());
    }

    record Decoder(Hooks hooks, ReactiveJwtDecoder verifier) implements ReactiveJwtDecoder, Checked {
        @Override
        public Mono<Jwt> decode(String token) {
            return verifier.decode(token).delayUntil(
                    jwt -> Jwts.mock(jwt) ? Mono.empty() : allow(hooks.revokd(), Jwts.token(jwt), Jwts::denial));
        }
    }

    record Manager(Hooks hooks, ReactiveAuthenticationManager verifier)
            implements ReactiveAuthenticationManager, Checked {
        @Override
        public Mono<Authentication> authenticate(Authentication sent) {
            return inRequest(request -> {
                Attempt attempt = Attempt.of(sent, request);
                return attempt == null ? verifier.authenticate(sent) : verifier.authenticate(sent)
                        .delayUntil(user -> Mono.justOrEmpty(attempt.unchecked(user))
                                .flatMap(token -> allow(hooks.revokd(), token, attempt::denial)))
                        .doOnNext(user -> request.authenticated(attempt.token(), verifier))
                        .contextWrite(context -> context.put(Request.class, request));
            });
        }
    }

    record Resolver<C>(Hooks hooks, ReactiveAuthenticationManagerResolver<C> resolver)
            implements ReactiveAuthenticationManagerResolver<C>, Checked {
        @Override
        public Mono<ReactiveAuthenticationManager> resolve(C context) {
            return resolver.resolve(context).map(manager -> hooks.checked("ReactiveAuthenticationManager", manager))
                    .cast(ReactiveAuthenticationManager.class);
        }
    }
}
