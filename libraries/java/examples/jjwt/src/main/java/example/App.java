package example;

import static java.nio.charset.StandardCharsets.UTF_8;

import io.github.revokd.Revokd;
import io.jsonwebtoken.Claims;
import io.jsonwebtoken.JwtException;
import io.jsonwebtoken.JwtParser;
import io.jsonwebtoken.Jwts;
import io.jsonwebtoken.security.Keys;
import jakarta.servlet.Filter;
import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpServletResponse;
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
import org.springframework.web.bind.annotation.DeleteMapping;
import org.springframework.web.bind.annotation.ExceptionHandler;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RequestAttribute;
import org.springframework.web.bind.annotation.RequestBody;
import org.springframework.web.bind.annotation.ResponseStatus;
import org.springframework.web.bind.annotation.RestController;

/** jjwt in a filter of the application's own, with refresh tokens that do not rotate. */
@SpringBootApplication
@RestController
public class App {
    /** The secret is that in the file which revokd reads. */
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
    Filter authentication() {
        return (anyRequest, response, chain) -> {
            HttpServletRequest request = (HttpServletRequest) anyRequest;
            if (!List.of("/login", "/refresh").contains(request.getServletPath())) {
                String token = String.valueOf(request.getHeader("Authorization")).replaceFirst("^Bearer ", "");
                try {
                    Claims claims = accessTokens.parseSignedClaims(token).getPayload();
                    revokd.allow(token, request.getHeader(Revokd.AFTER));
                    request.setAttribute("user", claims.getSubject());
                    request.setAttribute("token", token);
                } catch (JwtException | IllegalArgumentException invalid) {
                    ((HttpServletResponse) response).setStatus(401);
                    return;
                }
            }
            chain.doFilter(request, response);
        };
    }

    @PostMapping("/login")
    ResponseEntity<Map<String, String>> login(@RequestBody Form form) {
        String user = String.valueOf(form.username());
        if (form.password() == null || !form.password().equals(passwords.get(user))) {
            return ResponseEntity.status(HttpStatus.UNAUTHORIZED).build();
        }
        String sid = UUID.randomUUID().toString();
        return ResponseEntity.ok(
                Map.of("access", sign(user, sid, "access", 900), "refresh", sign(user, sid, "refresh", 86_400)));
    }

    @PostMapping("/refresh")
    Map<String, String> refresh(@RequestBody Form form) {
        Claims claims = refreshTokens.parseSignedClaims(form.refresh()).getPayload();
        revokd.allowNow(form.refresh());
        String access = sign(claims.getSubject(), claims.get("sid", String.class), "access", 900);
        return Map.of("access", access, "refresh", form.refresh());
    }

    @ExceptionHandler({JwtException.class, IllegalArgumentException.class})
    @ResponseStatus(HttpStatus.UNAUTHORIZED)
    void invalidToken() { }

    @GetMapping("/me")
    Map<String, String> me(@RequestAttribute String user) {
        return Map.of("user", user);
    }

    @PostMapping("/logout-here")
    ResponseEntity<Void> logout(@RequestAttribute String token) {
        return ResponseEntity.ok().header(Revokd.AFTER, revokd.logout(token).after()).build();
    }

    @PostMapping("/logout-everywhere")
    void logoutEverywhere(@RequestAttribute String token) {
        revokd.logoutEverywhere(token);
    }

    @PostMapping("/password")
    void changePassword(@RequestAttribute String user, @RequestAttribute String token, @RequestBody Form form) {
        revokd.logoutOtherDevices(token);
        passwords.put(user, form.password());
        revokd.logoutOtherDevices(token); // for logins with the old password meanwhile
    }

    @DeleteMapping("/me")
    void deleteUser(@RequestAttribute String user) {
        revokd.blockUser(user);
    }

    private static String sign(String user, String sid, String kind, long seconds) {
        Instant now = Instant.now();
        return Jwts.builder().subject(user).claim("sid", sid).audience().add(kind).and()
                .id(UUID.randomUUID().toString()).issuedAt(Date.from(now))
                .expiration(Date.from(now.plusSeconds(seconds))).signWith(KEY, Jwts.SIG.HS256).compact();
    }
}
