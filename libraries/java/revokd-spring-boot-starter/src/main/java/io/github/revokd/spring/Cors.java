package io.github.revokd.spring;

import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpServletRequestWrapper;
import jakarta.servlet.http.HttpServletResponse;
import java.io.IOException;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.springframework.context.ApplicationContext;
import org.springframework.core.annotation.AnnotationAwareOrderComparator;
import org.springframework.http.HttpHeaders;
import org.springframework.http.HttpMethod;
import org.springframework.util.ClassUtils;
import org.springframework.web.cors.CorsConfiguration;
import org.springframework.web.cors.CorsConfigurationSource;
import org.springframework.web.cors.DefaultCorsProcessor;
import org.springframework.web.servlet.HandlerExecutionChain;
import org.springframework.web.servlet.HandlerMapping;
import org.springframework.web.util.ServletRequestPathUtils;

/**
 * Adds the application's CORS headers to a refusal. Spring MVC adds them only to requests that reach a controller, and
 * without them a browser hides the status from the page.
 */
final class Cors {
    /** The name by which Spring Security finds the bean. */
    private static final String SOURCE = "corsConfigurationSource";
    private static final boolean MVC =
            ClassUtils.isPresent("org.springframework.web.servlet.HandlerMapping", Cors.class.getClassLoader());

    private Cors() { }

    /** The context is null if the filter is no bean. */
    static void add(ApplicationContext context, HttpServletRequest request, HttpServletResponse response) {
        String origin = request.getHeader(HttpHeaders.ORIGIN);
        if (context == null || origin == null || response.containsHeader(HttpHeaders.ACCESS_CONTROL_ALLOW_ORIGIN)) {
            return;
        }
        CorsConfiguration rules;
        if (context.containsBean(SOURCE) && context.getBean(SOURCE) instanceof CorsConfigurationSource source) {
            rules = source.getCorsConfiguration(request);
        } else {
            rules = MVC ? Mvc.rules(context, request) : null;
        }
        // The processor would answer a forbidden origin or method with a 403 of its own.
        if (rules != null && rules.checkOrigin(origin) != null
                && rules.checkHttpMethod(HttpMethod.valueOf(request.getMethod())) != null) {
            try {
                new DefaultCorsProcessor().processRequest(rules, request, response);
            } catch (IOException gone) {
                System.getLogger("revokd").log(System.Logger.Level.DEBUG, "the client has disconnected", gone);
            }
        }
    }

    /** A class of its own, because not every application has Spring MVC. */
    private static final class Mvc {
        /** Returns what CrossOrigin and addCorsMappings say about the request's handler, or null. */
        static CorsConfiguration rules(ApplicationContext context, HttpServletRequest original) {
            HttpServletRequest request = new Scratch(original);
            List<HandlerMapping> mappings = new ArrayList<>(context.getBeansOfType(HandlerMapping.class).values());
            AnnotationAwareOrderComparator.sort(mappings);
            try {
                ServletRequestPathUtils.parseAndCache(request);
                for (HandlerMapping mapping : mappings) {
                    HandlerExecutionChain handler = mapping.getHandler(request);
                    if (handler != null) {
                        return handler.getInterceptorList().stream().filter(CorsConfigurationSource.class::isInstance)
                                .map(CorsConfigurationSource.class::cast).findFirst()
                                .map(source -> source.getCorsConfiguration(request)).orElse(null);
                    }
                }
            } catch (Exception noHandler) { // such as a wrong method, whose 405 has no CORS headers either
                return null;
            }
            return null;
        }
    }

    /** Keeps the attributes that a handler mapping sets away from the real request. */
    private static final class Scratch extends HttpServletRequestWrapper {
        private final Map<String, Object> attributes = new HashMap<>();

        Scratch(HttpServletRequest request) {
            super(request);
        }

        @Override
        public Object getAttribute(String name) {
            return attributes.containsKey(name) ? attributes.get(name) : super.getAttribute(name);
        }

        @Override
        public void setAttribute(String name, Object value) {
            attributes.put(name, value);
        }

        @Override
        public void removeAttribute(String name) {
            attributes.put(name, null);
        }
    }
}
