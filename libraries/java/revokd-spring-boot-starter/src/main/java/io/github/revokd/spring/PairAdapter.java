package io.github.revokd.spring;

import jakarta.servlet.DispatcherType;
import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpServletResponse;
import java.lang.reflect.Proxy;
import java.util.List;
import java.util.Set;
import java.util.function.Supplier;
import org.springframework.aop.support.AopUtils;
import org.springframework.core.Ordered;
import org.springframework.core.annotation.Order;
import org.springframework.web.servlet.HandlerAdapter;
import org.springframework.web.servlet.ModelAndView;

/** Runs each {@link PairRoute} through the adapter that would run it anyway. */
@Order(Ordered.LOWEST_PRECEDENCE - 1)
record PairAdapter(Hooks hooks, Supplier<List<HandlerAdapter>> adapters) implements HandlerAdapter {
    private static final Set<String> SENDING = Set.of("getOutputStream", "getWriter", "flushBuffer", "sendRedirect");

    @Override
    public boolean supports(Object handler) {
        return hooks.pairRoute(handler) != null && next(handler) != null;
    }

    @Override
    public ModelAndView handle(HttpServletRequest http, HttpServletResponse response, Object handler) throws Exception {
        PairRoute.Call call = hooks.pairRoute(handler).call(Request.current());
        if (call == null || http.getDispatcherType() == DispatcherType.ASYNC) {
            return next(handler).handle(http, response, handler);
        }
        if (call.wantsLogin()) {
            call.show(hooks.revokd().checkNow(call.second.value()));
        }

        Runnable reset = OwnFilter.snapshot(response);
        Runnable judge = () -> call.judge(response.getStatus(), reset);
        call.begin();
        try {
            ModelAndView view = next(handler).handle(http, call.shown ? held(response, judge) : response, handler);
            judge.run();
            return view;
        } finally {
            call.end();
        }
    }

    /** Spring 6 requires it. */
    public long getLastModified(HttpServletRequest http, Object handler) {
        return -1;
    }

    private HandlerAdapter next(Object handler) {
        return adapters.get().stream().filter(other -> other != this && other.supports(handler)).findFirst()
                .orElse(null);
    }

    /** A proxy, because the Servlet API has more ways to redirect in each version. */
    private static HttpServletResponse held(HttpServletResponse response, Runnable judge) {
        return (HttpServletResponse) Proxy.newProxyInstance(PairAdapter.class.getClassLoader(),
                new Class<?>[] {HttpServletResponse.class}, (proxy, method, arguments) -> {
                    if (SENDING.contains(method.getName())) {
                        judge.run();
                    }
                    return AopUtils.invokeJoinpointUsingReflection(response, method, arguments);
                });
    }
}
