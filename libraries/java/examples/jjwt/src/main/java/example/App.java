package example;

import static java.nio.charset.StandardCharsets.UTF_8;

import io.github.revokd.Revokd;
import io.github.revokd.spring.RevokdFilter;
import io.jsonwebtoken.Claims;
import io.jsonwebtoken.JwtException;
import io.jsonwebtoken.JwtParser;
import io.jsonwebtoken.Jwts;
import io.jsonwebtoken.security.Keys;
import jakarta.servlet.FilterChain;
import jakarta.servlet.ServletException;
import jakarta.servlet.ServletRequest;
import jakarta.servlet.ServletResponse;
import jakarta.servlet.http.HttpServletRequest;
import java.io.IOException;
import java.time.Instant;
import java.util.Date;
import java.util.List;
import java.util.Map;
import java.util.UUID;
import java.util.concurrent.ConcurrentHashMap;
import javax.crypto.SecretKey;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.context.annotation.Bean;
import org.springframework.http.HttpStatus;
import org.springframework.http.ResponseEntity;
import org.springframework.security.authentication.UsernamePasswordAuthenticationToken;
import org.springframework.security.config.annotation.web.builders.HttpSecurity;
import org.springframework.security.config.http.SessionCreationPolicy;
import org.springframework.security.core.Authentication;
import org.springframework.security.core.context.SecurityContextHolder;
import org.springframework.security.web.SecurityFilterChain;
import org.springframework.security.web.authentication.UsernamePasswordAuthenticationFilter;
import org.springframework.web.bind.annotation.CrossOrigin;
import org.springframework.web.bind.annotation.DeleteMapping;
import org.springframework.web.bind.annotation.ExceptionHandler;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RequestBody;
import org.springframework.web.bind.annotation.ResponseStatus;
import org.springframework.web.bind.annotation.RestController;

/** Spring Security with a jjwt filter of the application's own, with refresh tokens that do not rotate. */
@SpringBootApplication
@RestController
@CrossOrigin("https://app.example")
public class App {
    private static final SecretKey KEY = Keys.hmacShaKeyFor(System.getenv("JWT_SECRET").getBytes(UTF_8));

    private final Map<String, String> passwords = new ConcurrentHashMap<>(Map.of("ann", "tulip", "bob", "daisy"));
    private final JwtParser accessTokens = Jwts.parser().verifyWith(KEY).requireAudience("access").build();
    private final JwtParser refreshTokens = Jwts.parser().verifyWith(KEY).requireAudience("refresh").build();
    private final Revokd revokd;

    record Form(String username, String password, String refresh) { }

    App(Revokd revokd) {
        this.revokd = revokd;
    }

    public static void main(String[] args) {
        SpringApplication.run(App.class, args);
    }

    @Bean
    SecurityFilterChain security(HttpSecurity http) throws Exception {
        return http.csrf(csrf -> csrf.disable())
                .sessionManagement(sessions -> sessions.sessionCreationPolicy(SessionCreationPolicy.STATELESS))
                .authorizeHttpRequests(all ->
                        all.requestMatchers("/login", "/refresh").permitAll().anyRequest().authenticated())
                .exceptionHandling(errors -> errors.authenticationEntryPoint((request, response, error) -> {
                    response.setHeader("WWW-Authenticate", "Bearer error=\"invalid_token\"");
                    response.sendError(401);
                }))
                .addFilterBefore(this::authenticate, UsernamePasswordAuthenticationFilter.class)
                .build();
    }

    private void authenticate(ServletRequest request, ServletResponse response, FilterChain chain)
            throws IOException, ServletException {
        String header = ((HttpServletRequest) request).getHeader("Authorization");
        String token = String.valueOf(header).replaceFirst("^Bearer ", "");
        try {
            Claims claims = accessTokens.parseSignedClaims(token).getPayload();
            if (RevokdFilter.accepts(revokd, token)) {
                var user = new UsernamePasswordAuthenticationToken(claims.getSubject(), token, List.of());
                SecurityContextHolder.getContext().setAuthentication(user);
            }
        } catch (JwtException | IllegalArgumentException invalid) {
            SecurityContextHolder.clearContext();
        }
        chain.doFilter(request, response);
    }

    @PostMapping("/login")
    ResponseEntity<Map<String, String>> login(@RequestBody Form form) {
        String user = String.valueOf(form.username());
        String stored = passwords.get(user);
        if (stored == null || !stored.equals(form.password())) {
            return ResponseEntity.status(HttpStatus.UNAUTHORIZED).build();
        }
        String sid = UUID.randomUUID().toString();
        var tokens = Map.of("access", sign(user, sid, "access", 900), "refresh", sign(user, sid, "refresh", 86_400));
        // If the password has changed meanwhile, these tokens may be too new for the logout of that change.
        return stored.equals(passwords.get(user)) ? ResponseEntity.ok(tokens)
                : ResponseEntity.status(HttpStatus.UNAUTHORIZED).build();
    }

    @PostMapping("/refresh")
    Map<String, String> refresh(@RequestBody Form form) {
        Claims claims = refreshTokens.parseSignedClaims(form.refresh()).getPayload();
        revokd.verified(form.refresh()).allowNow();
        String access = sign(claims.getSubject(), claims.get("sid", String.class), "access", 900);
        return Map.of("access", access, "refresh", form.refresh());
    }

    @ExceptionHandler({JwtException.class, IllegalArgumentException.class})
    @ResponseStatus(HttpStatus.UNAUTHORIZED)
    void invalidToken() { }

    @GetMapping("/me")
    Map<String, String> me(Authentication user) {
        return Map.of("user", user.getName());
    }

    @PostMapping("/logout-here")
    void logout(Authentication user) {
        revokd.verified(token(user)).logout();
    }

    @PostMapping("/logout-everywhere")
    void logoutEverywhere(Authentication user) {
        revokd.verified(token(user)).logoutEverywhere();
    }

    @PostMapping("/password")
    void changePassword(Authentication user, @RequestBody Form form) {
        revokd.verified(token(user)).changePassword(() -> passwords.put(user.getName(), form.password()));
    }

    @DeleteMapping("/me")
    void deleteUser(Authentication user) {
        revokd.blockUser(user.getName());
    }

    /** Returns the token that authenticate has verified. */
    private static String token(Authentication user) {
        return (String) user.getCredentials();
    }

    private static String sign(String user, String sid, String kind, long seconds) {
        Instant now = Instant.now();
        return Jwts.builder().subject(user).claim("sid", sid).audience().add(kind).and()
                .id(UUID.randomUUID().toString()).issuedAt(Date.from(now))
                .expiration(Date.from(now.plusSeconds(seconds))).signWith(KEY, Jwts.SIG.HS256).compact();
    }
}
