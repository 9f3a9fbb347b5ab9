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
import java.util.List;
import java.util.Map;
import java.util.Objects;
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
 * <p>Public routes do not see a revoked token: one that requires its header or cookie gives 401. The property
 * {@code revokd.both-tokens} lists the paths of those that do. Before a route of {@code revokd.public-logouts}, the
 * starter ends that token's session. In an outage, such a route and every {@code DELETE} get 503 instead of running
 * without their user.
 */
public final class RevokdFilter extends OncePerRequestFilter implements Ordered, ApplicationContextAware {
    static final int ORDER = HIGHEST_PRECEDENCE + 100;

    private ApplicationContext context;
    private Routes routes = Routes.NONE;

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
        return Objects.requireNonNullElseGet(Request.OF_THREAD.get(), () -> read(request, Routes.NONE));
    }

    private static Request read(HttpServletRequest request, Routes routes) {
        String inContext = request.getServletPath() + Objects.toString(request.getPathInfo(), "");
        List<String> paths =
                List.of(request.getRequestURI(), inContext, Objects.toString(request.getPathInfo(), inContext));
        return new Request(request.getMethod(), paths, routes, Collections.list(request.getHeaders(Revokd.AFTER)),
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
        routes = Routes.of(context.getEnvironment());
    }

    @Override
    protected boolean shouldNotFilterAsyncDispatch() {
        return false;
    }

    @Override
    protected void doFilterInternal(HttpServletRequest request, HttpServletResponse response, FilterChain chain)
            throws IOException, ServletException {
        Request shared = read(request, routes);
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
