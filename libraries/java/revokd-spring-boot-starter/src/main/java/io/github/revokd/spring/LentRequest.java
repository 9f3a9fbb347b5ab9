package io.github.revokd.spring;

import jakarta.servlet.http.HttpServletRequest;
import java.lang.reflect.InvocationHandler;
import java.lang.reflect.Method;
import java.lang.reflect.Proxy;
import java.util.Collections;
import java.util.Enumeration;
import org.springframework.aop.support.AopUtils;
import org.springframework.util.Assert;

/** Lets the thread of a logout read a request until that ends. The container then reuses it for another user's. */
final class LentRequest implements InvocationHandler, AutoCloseable {
    private HttpServletRequest http;

    LentRequest(HttpServletRequest http) {
        this.http = http;
    }

    /** Is no wrapper, because that could be unwrapped. */
    HttpServletRequest view() {
        return (HttpServletRequest) Proxy.newProxyInstance(
                LentRequest.class.getClassLoader(), new Class<?>[] {HttpServletRequest.class}, this);
    }

    @Override
    public synchronized Object invoke(Object view, Method method, Object[] arguments) throws Throwable {
        Assert.state(http != null, "the logout has ended");
        Object result = AopUtils.invokeJoinpointUsingReflection(http, method, arguments);
        return result instanceof Enumeration<?> lazy ? Collections.enumeration(Collections.list(lazy)) : result;
    }

    @Override
    public synchronized void close() {
        http = null;
    }
}
