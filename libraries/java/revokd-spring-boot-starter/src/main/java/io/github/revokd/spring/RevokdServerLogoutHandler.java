package io.github.revokd.spring;

import io.github.revokd.Keyless;
import io.github.revokd.Revokd;
import io.github.revokd.RevokdException;
import java.util.List;
import org.springframework.http.ResponseCookie;
import org.springframework.security.core.Authentication;
import org.springframework.security.web.server.WebFilterExchange;
import org.springframework.security.web.server.authentication.logout.ServerLogoutHandler;
import org.springframework.web.server.ServerWebExchange;
import reactor.core.publisher.Flux;
import reactor.core.publisher.Mono;

/**
 * Is {@link RevokdLogoutHandler} for WebFlux. It never blocks.
 *
 * <p>Pass it to {@code logoutHandler}. That replaces Spring's own handler; {@code DelegatingServerLogoutHandler}
 * combines several.
 */
public final class RevokdServerLogoutHandler extends StatedLogout<RevokdServerLogoutHandler>
        implements ServerLogoutHandler {
    private final Revokd revokd;

    public RevokdServerLogoutHandler(Revokd revokd) {
        this.revokd = revokd;
    }

    @Override
    public Mono<Void> logout(WebFilterExchange exchange, Authentication user) {
        return Mono.deferContextual(context -> {
            Request request = context.getOrDefault(Request.class, RevokdWebFilter.read(exchange.getExchange()));
            Logouts logouts = begin(revokd, user, request);
            return Flux.just(logouts.named(), logouts.login())
                    .concatMap(step -> logOut(step, logouts.verification()).filter(refusals -> !refusals.isEmpty())
                            .flatMap(refusals -> Monos.of(deadCookies(request, logouts, refusals))
                                    .doOnNext(cookies -> delete(cookies, exchange.getExchange()))
                                    .then(Mono.error(() -> Keyless.advise(refusals.get(0), ADVICE)))))
                    .then();
        });
    }

    /** Starts all at once, and returns their refusals. */
    private Mono<List<RevokdException.Refused>> logOut(List<Logout> step, Verification verification) {
        var started = step.stream().map(
                logout -> verification.logOutAsync(verified -> revokd.writeAsync(logout.write(verified)))).toList();
        return Flux.fromIterable(started).concatMap(write -> Monos.of(write)
                .then(Mono.<RevokdException.Refused>empty()).onErrorResume(RevokdException.Refused.class, Mono::just))
                .collectList();
    }

    private static void delete(List<String> cookies, ServerWebExchange exchange) {
        String path = exchange.getRequest().getPath().contextPath().value();
        boolean secure = "https".equals(exchange.getRequest().getURI().getScheme());
        cookies.forEach(name -> exchange.getResponse().addCookie(
                ResponseCookie.from(name, "").maxAge(0).path(path.isEmpty() ? "/" : path).secure(secure).build()));
    }
}
