package io.github.revokd.spring;

import io.github.revokd.RevokdException;
import java.lang.reflect.Modifier;
import java.util.stream.Stream;
import org.aopalliance.intercept.MethodInterceptor;
import org.aopalliance.intercept.MethodInvocation;
import org.springframework.aop.framework.Advised;
import org.springframework.aop.framework.ProxyFactory;
import org.springframework.security.oauth2.core.OAuth2AuthenticatedPrincipal;
import org.springframework.security.oauth2.server.resource.introspection.BadOpaqueTokenException;

/** Checks a signed JWT that an introspector has accepted. Only its issuer can read or revoke any other token. */
record Introspection(Hooks hooks) implements MethodInterceptor {
    /** Returns a proxy for a bean. If its class is final, the start fails where it is injected by that class. */
    static Object ofBean(Hooks hooks, Object bean) {
        return proxy(hooks, bean, !Modifier.isFinal(bean.getClass().getModifiers()));
    }

    static Object proxy(Hooks hooks, Object introspector, boolean subclass) {
        Introspection check = new Introspection(hooks);
        if (introspector instanceof Advised proxy
                && Stream.of(proxy.getAdvisors()).anyMatch(advisor -> check.equals(advisor.getAdvice()))) {
            return introspector;
        }
        ProxyFactory factory = new ProxyFactory(introspector);
        factory.setProxyTargetClass(subclass);
        factory.addAdvice(check);
        return factory.getProxy();
    }

    @Override
    public Object invoke(MethodInvocation call) throws Throwable {
        Object result = call.proceed();
        boolean introspects = call.getMethod().getName().equals("introspect") && call.getArguments().length == 1;
        Token token = introspects && result != null ? Token.parse(call.getArguments()[0]) : null;
        if (token == null) {
            return result;
        }
        if (!(result instanceof OAuth2AuthenticatedPrincipal)) {
            return Monos.introspected(hooks.revokd(), token, result, Introspection::denial);
        }
        if (token.signed()) {
            token.allow(hooks.revokd(), Request.current(), Introspection::denial);
        } else {
            Request.current().allowed = token;
        }
        return result;
    }

    private static RuntimeException denial(RevokdException denied) {
        return new BadOpaqueTokenException(denied.publicMessage(), denied);
    }
}
