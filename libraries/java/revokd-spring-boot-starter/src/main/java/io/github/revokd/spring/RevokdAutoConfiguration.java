package io.github.revokd.spring;

import io.github.revokd.Revokd;
import java.time.Duration;
import java.util.function.UnaryOperator;
import org.springframework.beans.factory.BeanFactory;
import org.springframework.beans.factory.config.BeanPostProcessor;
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
import org.springframework.security.authentication.event.LogoutSuccessEvent;
import org.springframework.security.core.Authentication;
import org.springframework.security.oauth2.jwt.JwtDecoder;
import org.springframework.security.oauth2.jwt.ReactiveJwtDecoder;
import org.springframework.security.web.authentication.logout.LogoutHandler;
import reactor.core.publisher.Mono;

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

    /** Replaces beans. It looks up its own late, so that they are not made before the other post-processors. */
    private static BeanPostProcessor replacing(UnaryOperator<Object> replace) {
        return new BeanPostProcessor() {
            @Override
            public Object postProcessAfterInitialization(Object bean, String name) {
                return replace.apply(bean);
            }
        };
    }

    private static Duration remember(BeanFactory beans) {
        return beans.getBean(RevokdProperties.class).remember();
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
        ApplicationListener<LogoutSuccessEvent> revokdLogoutListener(Revokd revokd) {
            // HttpServletRequest.logout() does not pass the logout filter.
            return event -> Logout.revoke(revokd, Logins.toLogOut(event.getAuthentication(), Request.current()), true);
        }
    }

    @Configuration(proxyBeanMethods = false)
    @ConditionalOnClass(JwtDecoder.class)
    static class Decoders {
        @Bean
        static BeanPostProcessor revokdDecoders(BeanFactory beans) {
            return replacing(bean -> bean instanceof JwtDecoder decoder && !(bean instanceof RevokdJwtDecoder)
                    ? new RevokdJwtDecoder(beans.getBean(Revokd.class), decoder, remember(beans)) : bean);
        }
    }

    @Configuration(proxyBeanMethods = false)
    @ConditionalOnClass({ReactiveJwtDecoder.class, Mono.class})
    static class ReactiveDecoders {
        @Bean
        static BeanPostProcessor revokdReactiveDecoders(BeanFactory beans) {
            return replacing(bean ->
                    bean instanceof ReactiveJwtDecoder decoder && !(bean instanceof RevokdReactiveJwtDecoder)
                    ? new RevokdReactiveJwtDecoder(beans.getBean(Revokd.class), decoder, remember(beans)) : bean);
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
        LastFilter revokdLastFilter(Revokd revokd) {
            return new LastFilter(revokd);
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
        LastWebFilter revokdLastWebFilter(Revokd revokd) {
            return new LastWebFilter(revokd);
        }
    }
}
