package app;

import static org.springframework.security.test.web.servlet.request.SecurityMockMvcRequestPostProcessors.jwt;
import static org.springframework.test.web.servlet.request.MockMvcRequestBuilders.get;
import static org.springframework.test.web.servlet.request.MockMvcRequestBuilders.post;
import static org.springframework.test.web.servlet.result.MockMvcResultMatchers.content;
import static org.springframework.test.web.servlet.result.MockMvcResultMatchers.header;
import static org.springframework.test.web.servlet.result.MockMvcResultMatchers.status;

import com.nimbusds.jose.jwk.source.ImmutableSecret;
import io.github.revokd.FakeRevokd;
import io.github.revokd.WithFakeRevokd;
import java.time.Instant;
import java.util.List;
import java.util.UUID;
import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.security.oauth2.jose.jws.MacAlgorithm;
import org.springframework.security.oauth2.jwt.JwsHeader;
import org.springframework.security.oauth2.jwt.JwtClaimsSet;
import org.springframework.security.oauth2.jwt.JwtEncoderParameters;
import org.springframework.security.oauth2.jwt.NimbusJwtEncoder;
import org.springframework.test.context.TestPropertySource;
import org.springframework.test.web.servlet.MockMvc;
import org.springframework.test.web.servlet.ResultActions;
import org.springframework.test.web.servlet.ResultMatcher;
import org.springframework.test.web.servlet.request.RequestPostProcessor;

/** What holds both in a whole application and in the slice WebMvcTest. */
@WithFakeRevokd
@TestPropertySource(properties = "revokd.public-logouts=none")
abstract class ServletCases {
    private static final String ALLOW_ORIGIN = "Access-Control-Allow-Origin";
    private static final ResultMatcher CORS = header().stringValues(ALLOW_ORIGIN, Shop.ORIGIN);

    @Autowired
    MockMvc mvc;

    @Test
    void aBlockedUserIsRejected(FakeRevokd fake) throws Exception {
        var ann = jwt().jwt(token -> token.subject("ann"));
        mvc.perform(get("/me").with(ann)).andExpect(status().isOk());
        fake.client().blockUser("ann");
        mvc.perform(get("/me").with(ann)).andExpect(status().isUnauthorized());
        mvc.perform(get("/me").with(jwt())).andExpect(status().isOk());
    }

    @Test
    void aControllerLogsOutTheMock() throws Exception {
        RequestPostProcessor phone = jwt().jwt(token -> token.claim("sid", "phone"));
        RequestPostProcessor laptop = jwt().jwt(token -> token.claim("sid", "laptop"));
        mvc.perform(post("/logout-here").with(phone)).andExpect(status().isOk());
        mvc.perform(get("/me").with(phone)).andExpect(status().isUnauthorized());
        mvc.perform(post("/logout-here").with(jwt().jwt(token -> token.subject("bob")))).andExpect(status().isOk());
        mvc.perform(get("/me").with(jwt().jwt(token -> token.subject("bob")))).andExpect(status().isUnauthorized());
        mvc.perform(post("/logout-everywhere").with(laptop)).andExpect(status().isOk());
        mvc.perform(get("/me").with(jwt())).andExpect(status().isUnauthorized());
        mvc.perform(get("/me").with(jwt().jwt(token -> token.issuedAt(Instant.now())))).andExpect(status().isOk());
    }

    @Test
    void refusalsOfTheResourceServerHaveCorsHeaders(FakeRevokd fake) throws Exception {
        String token = sign();
        RequestPostProcessor bearer = request -> {
            request.addHeader("Authorization", "Bearer " + token);
            request.addHeader("Origin", Shop.ORIGIN);
            return request;
        };
        mvc.perform(get("/me").with(bearer)).andExpectAll(status().isOk(), CORS);
        fake.client().logout(token);
        mvc.perform(get("/me").with(bearer)).andExpectAll(status().isUnauthorized(), CORS);
        fake.outage();
        mvc.perform(get("/me").with(bearer)).andExpectAll(status().isServiceUnavailable(), CORS);
        mvc.perform(get("/me").with(jwt())).andExpect(status().isServiceUnavailable());
    }

    @Test
    void aRevokedTokenCountsAsNoneInAnOwnFilter(FakeRevokd fake) throws Exception {
        String token = sign();
        own("/own/me", token).andExpectAll(status().isOk(), content().string("ann"));
        fake.client().logout(token);
        own("/own/me", token).andExpectAll(status().isForbidden(), CORS); // Spring Security's default without a user
        own("/own/throwing", token).andExpectAll(status().isUnauthorized(), CORS);
        login(token, "tulip").andExpect(status().isOk());
        login(token, "weed").andExpectAll(status().isUnauthorized(), content().string("wrong password"));
    }

    @Test
    void anOutageIs503InAnOwnFilterAndLeavesTheLoginOpen(FakeRevokd fake) throws Exception {
        String token = sign();
        fake.outage();
        for (String path : List.of("/own/me", "/own/throwing")) {
            own(path, token).andExpectAll(status().isServiceUnavailable(), header().string("Retry-After", "1"), CORS);
        }
        login(token, "tulip").andExpect(status().isOk());
        login(token, "weed").andExpectAll(status().isServiceUnavailable(), // The body of a 401 does not fit a 503.
                content().string("{\"detail\":\"Logins cannot be checked or changed now. Try again later.\"}"));
        mvc.perform(get("/own/me")).andExpect(status().isForbidden());
        mvc.perform(get("/own/me").header("X-Token", token).header("Origin", "https://other.example"))
                .andExpectAll(status().isServiceUnavailable(), header().doesNotExist(ALLOW_ORIGIN));
    }

    @Test
    void aFaultThatDoesNotPassHasNoRetryAfter() throws Exception {
        String undated = sign(JwtClaimsSet.builder().subject("ann").build());
        own("/own/me", undated).andExpectAll(status().isServiceUnavailable(), header().doesNotExist("Retry-After"),
                content().string("{\"detail\":\"Logins cannot be checked or changed. The server's log says why.\"}"));
    }

    private ResultActions own(String path, String token) throws Exception {
        return mvc.perform(get(path).header("X-Token", token).header("Origin", Shop.ORIGIN));
    }

    private ResultActions login(String token, String password) throws Exception {
        return mvc.perform(post("/own/login").header("X-Token", token).param("password", password));
    }

    private static String sign() {
        return sign(JwtClaimsSet.builder().subject("ann").id(UUID.randomUUID().toString())
                .issuedAt(Instant.now()).expiresAt(Instant.now().plusSeconds(3600)).build());
    }

    private static String sign(JwtClaimsSet claims) {
        return new NimbusJwtEncoder(new ImmutableSecret<>(Shop.KEY))
                .encode(JwtEncoderParameters.from(JwsHeader.with(MacAlgorithm.HS256).build(), claims)).getTokenValue();
    }
}
