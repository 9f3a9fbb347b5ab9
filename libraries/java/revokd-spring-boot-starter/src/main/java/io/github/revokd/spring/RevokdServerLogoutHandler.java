package io.github.revokd.spring;

import io.github.revokd.Keyless;
import io.github.revokd.Revokd;
import io.github.revokd.RevokdException;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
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
            Request request =
                    context.getOrDefault(Request.class, RevokdWebFilter.read(exchange.getExchange(), Routes.NONE));
            List<RevokdException.Refused> refusals = new CopyOnWriteArrayList<>();
            Logouts logouts = begin(revokd, request);
            var started = logouts.writes().stream().map(write -> logouts.verification() // All start at once.
                    .logOutAsync(verified -> revokd.writeAsync(write.apply(verified)))).toList();
            return Flux.fromIterable(started)
                    .concatMap(write -> Monos.of(write).doOnError(RevokdException.Refused.class, refusals::add)
                            .onErrorComplete(RevokdException.Refused.class))
                    .then(Mono.defer(() -> refusals.isEmpty() ? Mono.empty()
                            : Monos.of(deadCookies(request, logouts, refusals))
                                    .doOnNext(cookies -> delete(cookies, exchange.getExchange()))
                                    .then(Mono.error(() -> Keyless.advise(refusals.get(0), ADVICE)))))
                    .then(Mono.fromRunnable(() -> warnIfLoginSurvives(revokd, user, request)));
        });
    }

    private static void delete(List<String> cookies, ServerWebExchange exchange) {
        String path = exchange.getRequest().getPath().contextPath().value();
        boolean secure = "https".equals(exchange.getRequest().getURI().getScheme());
        cookies.forEach(name -> exchange.getResponse().addCookie(
                ResponseCookie.from(name, "").maxAge(0).path(path.isEmpty() ? "/" : path).secure(secure).build()));
    }
}
