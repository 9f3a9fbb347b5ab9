package io.github.revokd;

import static java.nio.charset.StandardCharsets.UTF_8;

import io.github.revokd.spring.RevokdAutoConfiguration;
import java.net.URI;
import javax.crypto.spec.SecretKeySpec;
import org.springframework.beans.factory.annotation.Value;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.context.annotation.Bean;
import org.springframework.security.core.annotation.AuthenticationPrincipal;
import org.springframework.security.oauth2.jwt.BadJwtException;
import org.springframework.security.oauth2.jwt.Jwt;
import org.springframework.security.oauth2.jwt.JwtDecoder;
import org.springframework.security.oauth2.jwt.NimbusJwtDecoder;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.RestController;
import redis.clients.jedis.RedisClient;

/**
 * Spring Security on Tomcat, with revokd and with a denylist in Redis. bench/scenario_requests.go explains the
 * arguments.
 */
@EnableAutoConfiguration
@RestController
public class Application {
    private static final String WITHOUT_REVOKD =
            "--spring.autoconfigure.exclude=" + RevokdAutoConfiguration.class.getName();

    public static void main(String[] args) {
        for (String argument : args) {
            String[] portAndUrl = argument.split("=", 2);
            String url = portAndUrl[1];
            boolean redis = url.startsWith("redis:");
            SpringApplication.run(Application.class, (redis ? "--denylist=" : "--revokd.url=") + url,
                    redis ? WITHOUT_REVOKD : "--revokd.timeout=30",
                    "--server.address=127.0.0.1", "--server.port=" + portAndUrl[0],
                    "--server.tomcat.max-keep-alive-requests=-1", "--server.tomcat.keep-alive-timeout=10m",
                    "--logging.level.root=error", "--spring.main.banner-mode=off");
        }
    }

    @Bean
    JwtDecoder decoder(@Value("${denylist:}") String url) {
        SecretKeySpec key = new SecretKeySpec(System.getenv("JWT_SECRET").getBytes(UTF_8), "HmacSHA256");
        JwtDecoder verifier = NimbusJwtDecoder.withSecretKey(key).build();
        if (url.isEmpty()) {
            return verifier;
        }
        RedisClient denylist = RedisClient.builder().hostAndPort("127.0.0.1", URI.create(url).getPort()).build();
        return token -> {
            Jwt jwt = verifier.decode(token);
            if (denylist.exists(jwt.getId())) {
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
