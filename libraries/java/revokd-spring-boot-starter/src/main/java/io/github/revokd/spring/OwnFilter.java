package io.github.revokd.spring;

import io.github.revokd.spring.fallback.HidingRequest;
import jakarta.servlet.DispatcherType;
import jakarta.servlet.Filter;
import jakarta.servlet.FilterChain;
import jakarta.servlet.ServletException;
import jakarta.servlet.ServletRequest;
import jakarta.servlet.ServletResponse;
import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpServletResponse;
import java.io.Closeable;
import java.io.IOException;
import java.lang.reflect.Proxy;
import java.util.Collections;
import java.util.List;
import java.util.concurrent.atomic.AtomicReference;
import org.springframework.security.core.Authentication;
import org.springframework.security.core.context.SecurityContext;
import org.springframework.security.core.context.SecurityContextHolder;

/** Wraps a filter of the application's own in a chain of Spring Security. See {@link OwnLogin}. */
record OwnFilter(Hooks hooks, Filter filter) implements Filter, Checked {
    @Override
    public void doFilter(ServletRequest http, ServletResponse response, FilterChain chain)
            throws IOException, ServletException {
        DispatcherType type = http.getDispatcherType();
        if (Request.OF_THREAD.get() != null && (type == DispatcherType.REQUEST || type == DispatcherType.FORWARD)) {
            run((HttpServletRequest) http, (HttpServletResponse) response, chain, null);
        } else if (!(http.getAttribute(voidRun()) instanceof OwnLogin login)) {
            filter.doFilter(http, response, chain);
        } else if (login.searched) { // The error page gets the request without its wrappers.
            filter.doFilter(new HidingRequest((HttpServletRequest) http, login.hidden), response, chain);
        } else {
            chain.doFilter(http, response);
        }
    }

    @Override
    public String toString() {
        return filter.toString();
    }

    /** Returns the user that the filter sets for this request, or null. It cannot change the response. */
    Authentication ask(HttpServletRequest http, HttpServletResponse response) {
        Object mute = Proxy.newProxyInstance(getClass().getClassLoader(), new Class<?>[] {HttpServletResponse.class},
                (proxy, method, arguments) -> method.getReturnType() == void.class
                        || Closeable.class.isAssignableFrom(method.getReturnType()) ? null
                        : method.invoke(response, arguments));
        SecurityContext real = SecurityContextHolder.getContext();
        SecurityContextHolder.clearContext();
        AtomicReference<Authentication> user = new AtomicReference<>();
        try {
            filter.doFilter(http, (ServletResponse) mute,
                    (nextHttp, nextResponse) -> user.set(SecurityContextHolder.getContext().getAuthentication()));
            return user.get();
        } catch (IOException | ServletException | RuntimeException refused) {
            return null;
        } finally {
            SecurityContextHolder.setContext(real);
        }
    }

    private void run(HttpServletRequest http, HttpServletResponse response, FilterChain chain, OwnLogin earlier)
            throws IOException, ServletException {
        Request request = Request.current();
        OwnLogin login = new OwnLogin(hooks, request, earlier);
        Authentication before = SecurityContextHolder.getContext().getAuthentication();
        Runnable undo = snapshot(http, response, login);
        request.filtersReadCookies = () -> true;

        filter.doFilter(http, response, (nextHttp, nextResponse) -> {
            SecurityContext context = SecurityContextHolder.getContext();
            Authentication user = context.getAuthentication() == before ? null : context.getAuthentication();
            login.behindFilter(user).forEach(token -> login.judge(token, token.check(hooks.revokd(), request)));
            if (login.rejection == null) {
                request.ownLogin |= Logins.isUser(user);
                chain.doFilter(nextHttp, nextResponse);
                return;
            }
            context.setAuthentication(before);
            if (!login.searched) {
                undo.run();
                chain.doFilter(http, response);
            }
        });

        if (login.rejection != null && login.searched) {
            undo.run();
            run(new HidingRequest(http, login.hidden), response, chain, login);
        }
    }

    /** A void run may have put the user into an attribute, and a renewed token into a header. */
    private Runnable snapshot(HttpServletRequest http, HttpServletResponse response, OwnLogin login) {
        List<String> attributes = Collections.list(http.getAttributeNames());
        Runnable restore = RefusingResponse.snapshot(response, (name, value) -> true);
        return () -> {
            Collections.list(http.getAttributeNames()).stream().filter(name -> !attributes.contains(name))
                    .filter(name -> !name.endsWith(RevokdFilter.ALREADY_FILTERED_SUFFIX)) // or a bean runs twice
                    .forEach(http::removeAttribute);
            http.setAttribute(voidRun(), login);
            restore.run();
        };
    }

    private String voidRun() {
        return OwnFilter.class.getName() + System.identityHashCode(filter);
    }
}
