package example;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.nimbusds.jose.jwk.source.ImmutableSecret;
import java.time.Instant;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.UUID;
import java.util.concurrent.ConcurrentHashMap;
import javax.crypto.SecretKey;
import javax.crypto.spec.SecretKeySpec;
import org.springframework.security.oauth2.core.DelegatingOAuth2TokenValidator;
import org.springframework.security.oauth2.core.OAuth2TokenValidator;
import org.springframework.security.oauth2.jose.jws.MacAlgorithm;
import org.springframework.security.oauth2.jwt.JwsHeader;
import org.springframework.security.oauth2.jwt.Jwt;
import org.springframework.security.oauth2.jwt.JwtClaimValidator;
import org.springframework.security.oauth2.jwt.JwtClaimsSet;
import org.springframework.security.oauth2.jwt.JwtEncoder;
import org.springframework.security.oauth2.jwt.JwtEncoderParameters;
import org.springframework.security.oauth2.jwt.JwtValidators;
import org.springframework.security.oauth2.jwt.NimbusJwtEncoder;

/** What stands for the user table and the signing of your application. */
public final class Users {
    public static final SecretKey KEY = new SecretKeySpec(System.getenv("JWT_SECRET").getBytes(UTF_8), "HmacSHA256");
    public static final Map<String, String> PASSWORDS = new ConcurrentHashMap<>(Map.of("ann", "tulip", "bob", "daisy"));

    private static final JwtEncoder ENCODER = new NimbusJwtEncoder(new ImmutableSecret<>(KEY));

    /** The body of a request. */
    public record Form(String username, String password, String refresh) { }

    public record Tokens(String access, String refresh) { }

    private Users() { }

    /** Returns the tokens of a new session, or nothing if the password is wrong. */
    public static Optional<Tokens> logIn(Form form) {
        String user = String.valueOf(form.username());
        String stored = PASSWORDS.get(user);
        if (stored == null || !stored.equals(form.password())) {
            return Optional.empty();
        }
        Tokens tokens = issue(user, Map.of("sid", UUID.randomUUID().toString()));
        // If the password has changed meanwhile, these tokens may be too new for the logout of that change.
        return stored.equals(PASSWORDS.get(user)) ? Optional.of(tokens) : Optional.empty();
    }

    /** Returns two tokens that have these claims too. */
    public static Tokens issue(String user, Map<String, Object> claims) {
        return new Tokens(sign(user, "access", 900, claims), sign(user, "refresh", 86_400, claims));
    }

    /** Tells the two kinds of tokens apart. */
    public static OAuth2TokenValidator<Jwt> only(String kind) {
        return new DelegatingOAuth2TokenValidator<>(
                JwtValidators.createDefault(), new JwtClaimValidator<>("aud", List.of(kind)::equals));
    }

    private static String sign(String user, String kind, long seconds, Map<String, Object> more) {
        Instant now = Instant.now();
        JwtClaimsSet claims = JwtClaimsSet.builder().subject(user).audience(List.of(kind)).issuedAt(now)
                .expiresAt(now.plusSeconds(seconds)).id(UUID.randomUUID().toString())
                .claims(all -> all.putAll(more)).build();
        JwsHeader header = JwsHeader.with(MacAlgorithm.HS256).build();
        return ENCODER.encode(JwtEncoderParameters.from(header, claims)).getTokenValue();
    }
}
