package logouts;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.nimbusds.jose.jwk.source.ImmutableSecret;
import io.github.revokd.Revokd;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.UUID;
import javax.crypto.SecretKey;
import javax.crypto.spec.SecretKeySpec;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.http.ResponseEntity;
import org.springframework.security.authentication.UsernamePasswordAuthenticationToken;
import org.springframework.security.core.Authentication;
import org.springframework.security.oauth2.jose.jws.MacAlgorithm;
import org.springframework.security.oauth2.jwt.JwsHeader;
import org.springframework.security.oauth2.jwt.JwtClaimsSet;
import org.springframework.security.oauth2.jwt.JwtDecoder;
import org.springframework.security.oauth2.jwt.JwtEncoderParameters;
import org.springframework.security.oauth2.jwt.JwtException;
import org.springframework.security.oauth2.jwt.NimbusJwtDecoder;
import org.springframework.security.oauth2.jwt.NimbusJwtEncoder;
import org.springframework.web.bind.annotation.CookieValue;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RequestHeader;

/** What the applications on servlets and on WebFlux share. */
abstract class Routes {
    static final boolean COOKIES = "cookies".equals(System.getenv("LOGIN"));
    static final SecretKey KEY = new SecretKeySpec(System.getenv("JWT_SECRET").getBytes(UTF_8), "HmacSHA256");
    /** It is no bean, so the starter does not know it. */
    static final JwtDecoder DECODER = NimbusJwtDecoder.withSecretKey(KEY).build();

    @Autowired
    private Revokd revokd;

    static String pick(String cookie, String header) {
        return COOKIES ? cookie : header == null ? null : header.replace("Bearer ", "");
    }

    static boolean verifies(String token) {
        try {
            return token != null && DECODER.decode(token) != null;
        } catch (JwtException invalid) {
            return false;
        }
    }

    /** Takes a verified token, which may become the credentials. */
    static Authentication user(String token, boolean keeps) {
        return new UsernamePasswordAuthenticationToken(
                DECODER.decode(token).getSubject(), keeps ? token : null, List.of());
    }

    @PostMapping("/*/me")
    void me() { }

    @PostMapping("/*/public")
    void open(@CookieValue Optional<String> theme) { }

    @PostMapping("/*/renew")
    ResponseEntity<?> renew(@CookieValue Optional<String> refresh,
            @RequestHeader("X-Refresh-Token") Optional<String> header) {
        String token = pick(refresh.orElse(null), header.orElse(null));
        if (!verifies(token)) {
            return ResponseEntity.status(401).build();
        }
        Map<String, ?> next = revokd.rotate(token).claims();
        return ResponseEntity.ok(
                Map.of("access", issue(token, next, "access"), "refresh", issue(token, next, "refresh")));
    }

    /** Stands for a public renewal of the access token that does not ask revokd. */
    @PostMapping("/*/extend")
    ResponseEntity<?> extend(@CookieValue(required = false) String access,
            @RequestHeader(required = false) String authorization) {
        return ResponseEntity.status(verifies(pick(access, authorization)) ? 200 : 401).build();
    }

    @PostMapping(path = "/*/extend-required", headers = "Cookie")
    ResponseEntity<?> extendCookie(@CookieValue String access) {
        return extend(access, null);
    }

    @PostMapping("/*/extend-required")
    ResponseEntity<?> extendHeader(@RequestHeader String authorization) {
        return extend(null, authorization);
    }

    /** A public renewal that also reads the old access token, which may have expired. */
    @PostMapping(path = "/*/renew-both", headers = "Cookie")
    ResponseEntity<?> renewCookies(@CookieValue String access, @CookieValue String refresh) {
        return renew(Optional.of(refresh), Optional.empty());
    }

    @PostMapping("/*/renew-both")
    ResponseEntity<?> renewHeaders(@RequestHeader String authorization,
            @RequestHeader("X-Refresh-Token") String refresh) {
        return renew(Optional.empty(), Optional.of(refresh));
    }

    /** Is extend, although it takes the refresh token too. It is not in revokd.both-tokens. */
    @PostMapping(path = "/*/extend-both", headers = "Cookie")
    ResponseEntity<?> extendCookies(@CookieValue String access, @CookieValue String refresh) {
        return extend(access, null);
    }

    @PostMapping("/*/extend-both")
    ResponseEntity<?> extendHeaders(@RequestHeader String authorization,
            @RequestHeader("X-Refresh-Token") String refresh) {
        return extend(null, authorization);
    }

    /** A public logout that does nothing without an access token. */
    @PostMapping("/*/logout-both")
    void logoutBoth(@CookieValue(required = false) String access, @CookieValue(required = false) String refresh,
            @RequestHeader(required = false) String authorization,
            @RequestHeader(name = "X-Refresh-Token", required = false) String header) {
        if (pick(access, authorization) != null) {
            revokd.logout(pick(access, authorization), pick(refresh, header));
        }
    }

    private static String issue(String old, Map<String, ?> next, String type) {
        JwtClaimsSet claims = JwtClaimsSet.builder().claims(all -> all.putAll(DECODER.decode(old).getClaims()))
                .claims(all -> all.putAll(next)).claim("type", type).claim("token_type", type)
                .id(UUID.randomUUID().toString()).build();
        return new NimbusJwtEncoder(new ImmutableSecret<>(KEY))
                .encode(JwtEncoderParameters.from(JwsHeader.with(MacAlgorithm.HS256).build(), claims)).getTokenValue();
    }
}
