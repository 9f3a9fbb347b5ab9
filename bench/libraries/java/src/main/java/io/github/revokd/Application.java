package io.github.revokd;

import io.github.revokd.spring.RevokdAutoConfiguration;
import org.springframework.beans.factory.annotation.Value;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.security.core.annotation.AuthenticationPrincipal;
import org.springframework.security.oauth2.jwt.BadJwtException;
import org.springframework.security.oauth2.jwt.Jwt;
import org.springframework.security.oauth2.jwt.JwtDecoder;
import org.springframework.security.oauth2.jwt.NimbusJwtDecoder;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.RestController;
import redis.clients.jedis.ConnectionPoolConfig;
import redis.clients.jedis.RedisClient;

/** One application on Spring Security and Tomcat, with revokd, with a denylist in Redis, or with neither. */
@EnableAutoConfiguration
@RestController
class Application {
    static final String WITHOUT_REVOKD = "--spring.autoconfigure.exclude=" + RevokdAutoConfiguration.class.getName();

    static ConfigurableApplicationContext start(String one, String other) {
        return SpringApplication.run(Application.class, one, other, "--server.address=127.0.0.1", "--server.port=0",
                "--server.tomcat.max-keep-alive-requests=-1", "--revokd.timeout=30", "--logging.level.root=error",
                "--spring.main.banner-mode=off");
    }

    static RedisClient redis(int port) {
        ConnectionPoolConfig pool = new ConnectionPoolConfig();
        pool.setMaxTotal(Bench.CONNECTIONS);
        pool.setMaxIdle(Bench.CONNECTIONS);
        return RedisClient.builder().hostAndPort("127.0.0.1", port).poolConfig(pool).build();
    }

    @Bean
    JwtDecoder decoder(@Value("${denylist:0}") int port) {
        JwtDecoder verifier = NimbusJwtDecoder.withSecretKey(Node.KEY).build();
        if (port == 0) {
            return verifier;
        }
        RedisClient denylist = redis(port);
        return token -> {
            Jwt jwt = verifier.decode(token);
            if (denylist.get(jwt.getId()) != null) {
                throw new BadJwtException("revoked");
            }
            return jwt;
        };
    }

    @GetMapping("/me")
    String me(@AuthenticationPrincipal Jwt jwt) {
        return jwt.getSubject();
    }
}
