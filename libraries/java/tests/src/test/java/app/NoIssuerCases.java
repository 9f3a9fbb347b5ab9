package app;

import static org.springframework.security.test.web.servlet.request.SecurityMockMvcRequestPostProcessors.jwt;
import static org.springframework.test.web.servlet.request.MockMvcRequestBuilders.get;
import static org.springframework.test.web.servlet.request.MockMvcRequestBuilders.post;
import static org.springframework.test.web.servlet.result.MockMvcResultMatchers.status;

import io.github.revokd.FakeRevokd;
import io.github.revokd.WithFakeRevokd;
import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.test.context.TestPropertySource;
import org.springframework.test.web.servlet.MockMvc;

/** Mock tokens at the double of the node that the guide starts. */
@WithFakeRevokd(noIssuer = true)
@TestPropertySource(properties = "revokd.public-logouts=none")
abstract class NoIssuerCases {
    @Autowired
    MockMvc mvc;

    @Test
    void aBlockedUserIsRejected(FakeRevokd fake) throws Exception {
        var ann = jwt().jwt(token -> token.subject("ann"));
        mvc.perform(get("/me").with(ann)).andExpect(status().isOk());
        fake.client().blockUser("ann");
        mvc.perform(get("/me").with(ann)).andExpect(status().isUnauthorized());
    }

    @Test
    void aControllerMustMarkItsTokenAsVerified() throws Exception {
        mvc.perform(post("/logout-here").with(jwt())).andExpect(status().isBadRequest());
        mvc.perform(get("/me").with(jwt())).andExpect(status().isOk());

        mvc.perform(post("/logout-verified").with(jwt())).andExpect(status().isOk());
        mvc.perform(get("/me").with(jwt())).andExpect(status().isUnauthorized());
    }
}
