package io.github.revokd.spring;

import io.github.revokd.Revokd;
import io.github.revokd.RevokdException;
import io.github.revokd.spring.fallback.HidingRequest;
import jakarta.servlet.FilterChain;
import jakarta.servlet.ServletException;
import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpServletResponse;
import java.io.IOException;
import java.util.Collections;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import java.util.stream.Stream;
import org.springframework.context.ApplicationContext;
import org.springframework.context.ApplicationContextAware;
import org.springframework.core.Ordered;
import org.springframework.web.filter.OncePerRequestFilter;

/**
 * Hands Revokd-After to the checks of a request, and answers the library's errors. It runs before Spring Security.
 *
 * <p>Refusals get the CORS headers of your {@code corsConfigurationSource} bean, or else of {@code CrossOrigin} and
 * {@code addCorsMappings}.
 *
 * <p>In an outage, a public logout route finds no user, and may report success without revoking anything. The starter
 * prevents that with a 503 only for {@code DELETE} and for paths such as {@code logout}, {@code sign-out} or {@code
 * revoke}.
 *
 * <p>Public routes do not see a revoked token: one that requires its header or cookie gives 401. The property
 * {@code revokd.both-tokens} lists the paths of those that do. After an unlisted {@code POST} to a path that ends in
 * {@code /logout}, the starter ends that token's session.
 */
public final class RevokdFilter extends OncePerRequestFilter implements Ordered, ApplicationContextAware {
    static final int ORDER = HIGHEST_PRECEDENCE + 100;

    private ApplicationContext context;
    private Set<String> bothTokens = Set.of();

    /**
     * Reports whether a verified token is active, for an authentication filter of the application's own. If not, let
     * the request go on without a user, so that public routes such as the sign-in page still work. They do not see a
     * revoked token. If the verdict was unknown and the application then answers 401 or 403, the status becomes 503:
     * an outage logs nobody out.
     *
     * @throws RevokdException.Unknown only in a request that has not passed this filter
     */
    public static boolean accepts(Revokd revokd, String token) {
        Request request = Request.current();
        Token verified = new Token(token);
        return request.accepts(verified, verified.check(revokd, request), Request.OF_THREAD.get() != null);
    }

    static Request current(HttpServletRequest request) {
        return Objects.requireNonNullElseGet(Request.OF_THREAD.get(), () -> read(request));
    }

    private static Request read(HttpServletRequest request) {
        return new Request(request.getMethod() + " " + request.getRequestURI(),
                Collections.list(request.getHeaders(Revokd.AFTER)),
                () -> Stream.concat(Stream.of(Map.entry(Request.QUERY, Objects.toString(request.getQueryString(), ""))),
                        Collections.list(request.getHeaderNames()).stream().flatMap(name -> Collections
                                .list(request.getHeaders(name)).stream().map(value -> Map.entry(name, value)))));
    }

    @Override
    public int getOrder() {
        return ORDER;
    }

    @Override
    public void setApplicationContext(ApplicationContext applicationContext) {
        context = applicationContext;
        bothTokens = BothTokens.paths(context.getEnvironment());
    }

    @Override
    protected boolean shouldNotFilterAsyncDispatch() {
        return false;
    }

    @Override
    protected void doFilterInternal(HttpServletRequest request, HttpServletResponse response, FilterChain chain)
            throws IOException, ServletException {
        Request shared = read(request);
        shared.bothTokens = bothTokens.contains(request.getRequestURI());
        RefusingResponse refusing = new RefusingResponse(response, shared, () -> Cors.add(context, request, response));
        Request.OF_THREAD.set(shared);
        try {
            chain.doFilter(new HidingRequest(request, shared.hidden), refusing);
        } catch (ServletException | RuntimeException error) {
            Refusal refusal = response.isCommitted() ? null : Refusal.of(error);
            if (refusal == null) {
                throw error;
            }
            refusing.refuse(refusal);
        } finally {
            Request.OF_THREAD.remove();
        }
    }
}
