import com.nimbusds.oauth2.sdk.TokenIntrospectionRequest;
import com.nimbusds.oauth2.sdk.TokenIntrospectionResponse;
import com.nimbusds.oauth2.sdk.TokenRevocationRequest;
import com.nimbusds.oauth2.sdk.auth.ClientSecretBasic;
import com.nimbusds.oauth2.sdk.auth.Secret;
import com.nimbusds.oauth2.sdk.id.ClientID;
import com.nimbusds.oauth2.sdk.token.BearerAccessToken;
import com.nimbusds.oauth2.sdk.token.RefreshToken;
import java.net.URI;
import java.util.List;
import org.springframework.security.oauth2.server.resource.introspection.BadOpaqueTokenException;
import org.springframework.security.oauth2.server.resource.introspection.SpringOpaqueTokenIntrospector;

/**
 * Client NODE SECRET ACCESS REFRESH revokes both tokens with Nimbus. Before and afterwards, it prints whether the
 * access token is active for Nimbus and for Spring Security.
 */
class Client {
    public static void main(String[] args) throws Exception {
        String node = args[0], secret = args[1];
        var client = new ClientSecretBasic(new ClientID("web"), new Secret(secret));
        var access = new BearerAccessToken(args[2]);

        introspect(node, client, access);
        for (var token : List.of(access, new RefreshToken(args[3]))) {
            var request = new TokenRevocationRequest(URI.create(node + "/oauth2/revoke"), client, token);
            request.toHTTPRequest().send().ensureStatusCode(200);
        }
        introspect(node, client, access);
    }

    static void introspect(String node, ClientSecretBasic client, BearerAccessToken token) throws Exception {
        String uri = node + "/oauth2/introspect";
        var response = new TokenIntrospectionRequest(URI.create(uri), client, token).toHTTPRequest().send();
        System.out.println(TokenIntrospectionResponse.parse(response).toSuccessResponse().isActive());

        try {
            new SpringOpaqueTokenIntrospector(uri, "api", client.getClientSecret().getValue())
                    .introspect(token.getValue());
            System.out.println(true);
        } catch (BadOpaqueTokenException inactive) {
            System.out.println(false);
        }
    }
}
