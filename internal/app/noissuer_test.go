package app

import (
	"fmt"
	"net/http"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/golang-jwt/jwt/v5"

	"github.com/revokd/revokd/internal/testkit/wait"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

// A node with --no-issuer checks claims that the caller has verified, and refuses every raw token.
func TestNoIssuerChecksClaimsButRefusesTokens(t *testing.T) {
	r := startAgent(t, AgentConfig{
		NodeName: "n1", APIAddr: "127.0.0.1:0", DataDir: t.TempDir(), Domain: DomainConfig{NoIssuer: true},
	})
	service := revokdv1connect.NewRevocationServiceClient(http.DefaultClient, r.url)
	now := time.Now().Unix()
	verdict := func(user string) revokdv1.Verdict {
		payload := fmt.Appendf(nil, `{"api_key_id":7,"sub":%q,"iat":%d,"exp":%d}`, user, now-5, now+300)
		res, err := service.Check(t.Context(), connect.NewRequest(&revokdv1.CheckRequest{
			Subject: &revokdv1.CheckRequest_Payload{Payload: payload},
		}))
		if err != nil {
			t.Log(err) // expected while the node is starting
			return 0
		}
		return res.Msg.GetVerdict()
	}

	wait.ForSuccess(t, 30*time.Second, "the claims are active", func() error {
		if got := verdict("ann"); got != revokdv1.Verdict_VERDICT_ACTIVE {
			return fmt.Errorf("Check = %s, want VERDICT_ACTIVE", got)
		}
		return nil
	})
	ann := &revokdv1.RevokeRequest{Target: &revokdv1.RevokeRequest_Who{Who: &revokdv1.Who{User: "ann"}}}
	if _, err := service.Revoke(t.Context(), connect.NewRequest(ann)); err != nil {
		t.Fatal(err)
	}
	if ann, bob := verdict("ann"), verdict("bob"); ann != revokdv1.Verdict_VERDICT_REVOKED ||
		bob != revokdv1.Verdict_VERDICT_ACTIVE {
		t.Errorf("after revoking ann, Check = %s for ann and %s for bob, want revoked and active", ann, bob)
	}

	for _, claims := range []jwt.MapClaims{{}, {"iss": ""}, {"iss": "https://id.example"}} {
		claims["sub"], claims["exp"] = "bob", now+300
		raw, err := jwt.NewWithClaims(jwt.SigningMethodHS256, claims).SignedString([]byte("secret"))
		if err != nil {
			t.Fatal(err)
		}
		check := &revokdv1.CheckRequest{Subject: &revokdv1.CheckRequest_Token{Token: raw}}
		_, err = service.Check(t.Context(), connect.NewRequest(check))
		if connect.CodeOf(err) != connect.CodeInvalidArgument {
			t.Errorf("Check of a token with %v = %v, want invalid_argument", claims, err)
		}
	}

	// The refused tokens cause no warning.
	status, err := service.Status(t.Context(), connect.NewRequest(&revokdv1.StatusRequest{}))
	if err != nil || len(status.Msg.GetNotes()) > 0 {
		t.Errorf("Status() = %v, %v, want no notes", status, err)
	}
}
