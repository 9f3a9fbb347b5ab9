package example;

import example.Users.Form;
import example.Users.Tokens;
import io.github.revokd.Receipt;
import io.github.revokd.Revokd;
import io.github.revokd.Who;
import io.github.revokd.Write;
import java.util.Map;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.context.annotation.Bean;
import org.springframework.http.HttpStatus;
import org.springframework.http.ResponseEntity;
import org.springframework.security.config.Customizer;
import org.springframework.security.config.web.server.ServerHttpSecurity;
import org.springframework.security.core.annotation.AuthenticationPrincipal;
import org.springframework.security.oauth2.jwt.BadJwtException;
import org.springframework.security.oauth2.jwt.Jwt;
import org.springframework.security.oauth2.jwt.NimbusReactiveJwtDecoder;
import org.springframework.security.oauth2.jwt.ReactiveJwtDecoder;
import org.springframework.security.web.server.SecurityWebFilterChain;
import org.springframework.web.bind.annotation.DeleteMapping;
import org.springframework.web.bind.annotation.ExceptionHandler;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RequestBody;
import org.springframework.web.bind.annotation.ResponseStatus;
import org.springframework.web.bind.annotation.RestController;
import reactor.core.publisher.Mono;

/** Spring Security on WebFlux. The starter makes the bean ReactiveJwtDecoder ask revokd. */
@SpringBootApplication
@RestController
public class App {
    private final Revokd revokd;
    private final ReactiveJwtDecoder refreshTokens = decoder("refresh"); // no bean, because rotate does the check

    App(Revokd revokd) {
        this.revokd = revokd;
    }

    public static void main(String[] args) {
        SpringApplication.run(App.class, args);
    }

    @Bean
    ReactiveJwtDecoder accessTokens() {
        return decoder("access");
    }

    @Bean
    SecurityWebFilterChain security(ServerHttpSecurity http) {
        return http.csrf(csrf -> csrf.disable())
                .authorizeExchange(all ->
                        all.pathMatchers("/login", "/refresh").permitAll().anyExchange().authenticated())
                .oauth2ResourceServer(server -> server.jwt(Customizer.withDefaults()))
                .build();
    }

    @PostMapping("/login")
    ResponseEntity<Tokens> login(@RequestBody Form form) {
        return Users.logIn(form).map(ResponseEntity::ok).orElse(ResponseEntity.status(HttpStatus.UNAUTHORIZED).build());
    }

    @PostMapping("/refresh")
    Mono<Tokens> refresh(@RequestBody Form form) {
        return refreshTokens.decode(String.valueOf(form.refresh())).flatMap(old ->
                Mono.fromFuture(revokd.verified(old.getTokenValue()).rotateAsync())
                        .map(next -> Users.issue(old.getSubject(), next.claims())));
    }

    @ExceptionHandler(BadJwtException.class)
    @ResponseStatus(HttpStatus.UNAUTHORIZED)
    void invalidToken() { }

    @GetMapping("/me")
    Map<String, String> me(@AuthenticationPrincipal Jwt jwt) {
        return Map.of("user", jwt.getSubject());
    }

    @PostMapping("/logout-here")
    Mono<Void> logout(@AuthenticationPrincipal Jwt jwt) {
        String token = jwt.getTokenValue();
        return write(Write.logout(token, null).verified(token)).then();
    }

    @PostMapping("/logout-everywhere")
    Mono<Void> logoutEverywhere(@AuthenticationPrincipal Jwt jwt) {
        String token = jwt.getTokenValue();
        return write(Write.logoutEverywhere(token, null).verified(token)).then();
    }

    @PostMapping("/password")
    Mono<Void> changePassword(@AuthenticationPrincipal Jwt jwt, @RequestBody Form form) {
        Mono<Void> save = Mono.fromRunnable(() -> Users.PASSWORDS.put(jwt.getSubject(), form.password()));
        return Mono.fromFuture(() -> revokd.verified(jwt.getTokenValue()).changePasswordAsync(save::toFuture)).then();
    }

    @DeleteMapping("/me")
    Mono<Void> deleteUser(@AuthenticationPrincipal Jwt jwt) {
        return write(Write.block(Who.user(jwt.getSubject()))).then(); // the user is deleted or suspended
    }

    private Mono<Receipt> write(Write write) {
        return Mono.fromFuture(() -> revokd.writeAsync(write), true); // true: also if the client hangs up
    }

    private static ReactiveJwtDecoder decoder(String kind) {
        NimbusReactiveJwtDecoder decoder = NimbusReactiveJwtDecoder.withSecretKey(Users.KEY).build();
        decoder.setJwtValidator(Users.only(kind));
        return decoder;
    }
}
