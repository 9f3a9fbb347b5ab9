package io.github.revokd.spring;

import io.github.revokd.Revokd;
import org.springframework.beans.factory.config.BeanFactoryPostProcessor;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.boot.autoconfigure.AutoConfiguration;
import org.springframework.boot.autoconfigure.condition.ConditionalOnClass;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingBean;
import org.springframework.boot.autoconfigure.condition.ConditionalOnWebApplication;
import org.springframework.boot.autoconfigure.condition.ConditionalOnWebApplication.Type;
import org.springframework.boot.context.properties.EnableConfigurationProperties;
import org.springframework.context.ApplicationListener;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;
import org.springframework.context.annotation.Import;
import org.springframework.core.Ordered;
import org.springframework.core.env.Environment;
import org.springframework.security.authentication.event.LogoutSuccessEvent;
import org.springframework.security.core.Authentication;
import org.springframework.security.web.authentication.logout.LogoutHandler;

/** Adds the bean Revokd, and makes every verifier of Spring Security ask it. Without a URL the start fails. */
@AutoConfiguration
@EnableConfigurationProperties(RevokdProperties.class)
@Import(Monitoring.class)
public class RevokdAutoConfiguration {
    @Bean
    @ConditionalOnMissingBean
    Revokd revokd(RevokdProperties properties) {
        return properties.build();
    }

    /** A post-processor also runs if beans are lazy, or if the application makes its own client. */
    @Bean
    static BeanFactoryPostProcessor revokdUnknownProperties(Environment environment) {
        return beans -> UnknownProperties.refuse(environment);
    }

    @Configuration(proxyBeanMethods = false)
    @ConditionalOnClass(Authentication.class)
    static class Security {
        @Bean
        static Hooks revokdHooks(ConfigurableListableBeanFactory beans) {
            return new Hooks(beans);
        }

        @Bean
        @ConditionalOnWebApplication(type = Type.SERVLET)
        @ConditionalOnClass(LogoutHandler.class)
        ApplicationListener<LogoutSuccessEvent> revokdLogoutListener(Hooks hooks) {
            // HttpServletRequest.logout() does not pass the logout filter.
            return event -> InferredLogout.afterEvent(hooks, event.getAuthentication());
        }
    }

    @Configuration(proxyBeanMethods = false)
    @ConditionalOnWebApplication(type = Type.SERVLET)
    static class Servlet {
        @Bean
        @ConditionalOnMissingBean
        RevokdFilter revokdFilter() {
            return new RevokdFilter();
        }

        @Bean
        @ConditionalOnClass(Authentication.class)
        LastFilter revokdLastFilter(Hooks hooks) {
            return new LastFilter(hooks, Ordered.LOWEST_PRECEDENCE - 1);
        }

        /** Among the filters without an order, those of the application come first. */
        @Bean
        @ConditionalOnClass(LogoutHandler.class)
        LastFilter revokdVeryLastFilter(Hooks hooks) {
            return new LastFilter(hooks, Ordered.LOWEST_PRECEDENCE);
        }
    }

    @Configuration(proxyBeanMethods = false)
    @ConditionalOnClass(name = "org.springframework.web.servlet.HandlerExceptionResolver")
    @ConditionalOnWebApplication(type = Type.SERVLET)
    static class Mvc {
        @Bean
        HiddenValueResolver revokdHiddenValueResolver() {
            return new HiddenValueResolver();
        }
    }

    @Configuration(proxyBeanMethods = false)
    @ConditionalOnWebApplication(type = Type.REACTIVE)
    static class Reactive {
        @Bean
        @ConditionalOnMissingBean
        RevokdWebFilter revokdWebFilter() {
            return new RevokdWebFilter();
        }

        @Bean
        @ConditionalOnClass(Authentication.class)
        LastWebFilter revokdLastWebFilter(Hooks hooks) {
            return new LastWebFilter(hooks);
        }
    }
}
