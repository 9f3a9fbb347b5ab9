package io.github.revokd.spring;

import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpServletResponse;
import org.springframework.core.Ordered;
import org.springframework.core.annotation.Order;
import org.springframework.web.bind.MissingRequestCookieException;
import org.springframework.web.bind.MissingRequestHeaderException;
import org.springframework.web.bind.MissingServletRequestParameterException;
import org.springframework.web.servlet.HandlerExceptionResolver;
import org.springframework.web.servlet.ModelAndView;

/** Gives 401 instead of Spring's 400 if a route requires the very value that is hidden because it is revoked. */
@Order(Ordered.HIGHEST_PRECEDENCE)
final class HiddenValueResolver implements HandlerExceptionResolver {
    @Override
    public ModelAndView resolveException(
            HttpServletRequest http, HttpServletResponse response, Object handler, Exception error) {
        Request request = Request.current();
        if (error instanceof MissingRequestHeaderException header && request.hides(header.getHeaderName())
                || error instanceof MissingRequestCookieException cookie && request.hides(cookie.getCookieName())
                || error instanceof MissingServletRequestParameterException query
                        && request.hides(query.getParameterName())) {
            throw request.revoked;
        }
        return null;
    }
}
