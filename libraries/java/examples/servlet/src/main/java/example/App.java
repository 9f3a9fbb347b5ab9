package example;

import example.Users.Form;
import example.Users.Tokens;
import io.github.revokd.Next;
import io.github.revokd.Revokd;
import java.util.Map;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.context.annotation.Bean;
import org.springframework.http.HttpStatus;
import org.springframework.http.ResponseEntity;
import org.springframework.security.config.Customizer;
import org.springframework.security.config.annotation.web.builders.HttpSecurity;
import org.springframework.security.core.annotation.AuthenticationPrincipal;
import org.springframework.security.oauth2.jwt.BadJwtException;
import org.springframework.security.oauth2.jwt.Jwt;
import org.springframework.security.oauth2.jwt.JwtDecoder;
import org.springframework.security.oauth2.jwt.NimbusJwtDecoder;
import org.springframework.security.web.SecurityFilterChain;
import org.springframework.web.bind.annotation.DeleteMapping;
import org.springframework.web.bind.annotation.ExceptionHandler;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RequestBody;
import org.springframework.web.bind.annotation.ResponseStatus;
import org.springframework.web.bind.annotation.RestController;

/** Spring Security on servlets. The starter makes the bean JwtDecoder ask revokd. */
@SpringBootApplication
@RestController
public class App {
    private final Revokd revokd;
    private final JwtDecoder refreshTokens = decoder("refresh"); // no bean, because rotate does the check

    App(Revokd revokd) {
        this.revokd = revokd;
    }

    public static void main(String[] args) {
        SpringApplication.run(App.class, args);
    }

    @Bean
    JwtDecoder accessTokens() {
        return decoder("access");
    }

    @Bean
    SecurityFilterChain security(HttpSecurity http) throws Exception {
        return http.csrf(csrf -> csrf.disable())
                .authorizeHttpRequests(all ->
                        all.requestMatchers("/login", "/refresh").permitAll().anyRequest().authenticated())
                .oauth2ResourceServer(server -> server.jwt(Customizer.withDefaults()))
                .build();
    }

    @PostMapping("/login")
    ResponseEntity<Tokens> login(@RequestBody Form form) {
        return Users.logIn(form).map(ResponseEntity::ok).orElse(ResponseEntity.status(HttpStatus.UNAUTHORIZED).build());
    }

    @PostMapping("/refresh")
    Tokens refresh(@RequestBody Form form) {
        Jwt old = refreshTokens.decode(String.valueOf(form.refresh())); // accepts only refresh tokens
        Next next = revokd.verified(old.getTokenValue()).rotate();
        return Users.issue(old.getSubject(), next.claims()); // copies sid, gen and auth_time into both tokens
    }

    @ExceptionHandler(BadJwtException.class)
    @ResponseStatus(HttpStatus.UNAUTHORIZED)
    void invalidToken() { }

    @GetMapping("/me")
    Map<String, String> me(@AuthenticationPrincipal Jwt jwt) {
        return Map.of("user", jwt.getSubject());
    }

    @PostMapping("/logout-here")
    void logout(@AuthenticationPrincipal Jwt jwt) {
        revokd.verified(jwt.getTokenValue()).logout();
    }

    @PostMapping("/logout-everywhere")
    void logoutEverywhere(@AuthenticationPrincipal Jwt jwt) {
        revokd.verified(jwt.getTokenValue()).logoutEverywhere();
    }

    @PostMapping("/password")
    void changePassword(@AuthenticationPrincipal Jwt jwt, @RequestBody Form form) {
        revokd.verified(jwt.getTokenValue())
                .changePassword(() -> Users.PASSWORDS.put(jwt.getSubject(), form.password()));
    }

    @DeleteMapping("/me")
    void deleteUser(@AuthenticationPrincipal Jwt jwt) {
        revokd.blockUser(jwt.getSubject()); // the user is deleted or suspended
    }

    private static JwtDecoder decoder(String kind) {
        NimbusJwtDecoder decoder = NimbusJwtDecoder.withSecretKey(Users.KEY).build();
        decoder.setJwtValidator(Users.only(kind));
        return decoder;
    }
}
