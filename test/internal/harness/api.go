//go:build unix

package harness

import (
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net/http"
	"testing"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/known/timestamppb"

	replica "github.com/revokd/revokd/client"
	"github.com/revokd/revokd/internal/revocation"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

// OpenReplica opens a Go client and waits until it has caught up with a node. It is closed when the test ends.
func OpenReplica(t *testing.T, cfg replica.Config) *replica.Client {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), Patience)
	defer cancel()
	c, err := replica.Open(ctx, cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := c.Close(); err != nil {
			t.Error(err)
		}
	})

	if err := c.Ready(ctx); err != nil {
		t.Fatalf("Ready() = %v, want nil; status: %+v", err, c.Status())
	}
	return c
}

// ClaimsOf returns the claims of a token that is issued at iat and valid for an hour.
func ClaimsOf(jti string, iat time.Time) *revocation.Claims {
	c := new(revocation.Claims)
	for name, v := range map[string]string{"iss": Issuer, "sub": "s", "jti": jti} {
		if err := c.Set(name, revocation.String(v)); err != nil {
			panic(err) // constants of these tests
		}
	}
	c.SetIssuedAt(iat.UnixMilli())
	c.SetExpiresAt(iat.Add(time.Hour).UnixMilli())
	return c
}

// Verdict returns the replica's verdict on a token with this jti that is issued now.
func Verdict(c *replica.Client, jti string) revocation.Status {
	return c.Check(ClaimsOf(jti, time.Now())).Status
}

// ClaimsOfUser is like [ClaimsOf], but for a given user and a fixed jti.
func ClaimsOfUser(sub string, iat time.Time) *revocation.Claims {
	c := ClaimsOf("t", iat)
	if err := c.Set("sub", revocation.String(sub)); err != nil {
		panic(err) // a constant of these tests
	}
	return c
}

// ReceiptOf returns the receipt in the error of a write that too few nodes confirmed, or nil.
func ReceiptOf(err error) *revokdv1.Receipt {
	var coded *connect.Error
	if !errors.As(err, &coded) {
		return nil
	}
	for _, d := range coded.Details() {
		if v, err := d.Value(); err == nil {
			if r, ok := v.(*revokdv1.Receipt); ok {
				return r
			}
		}
	}
	return nil
}

// CheckRequest returns a request to check a token with this jti that is issued now.
func CheckRequest(jti string) *revokdv1.CheckRequest {
	now := time.Now().Unix()
	payload := fmt.Appendf(nil, `{"iss":%q,"sub":"s","jti":%q,"iat":%d,"exp":%d}`, Issuer, jti, now, now+3600)
	return &revokdv1.CheckRequest{Subject: &revokdv1.CheckRequest_Payload{Payload: payload}}
}

// InAnHour returns the time one hour from now.
func InAnHour() *timestamppb.Timestamp { return timestamppb.New(time.Now().Add(time.Hour)) }

// SignHS256 returns a JWT whose payload is the JSON in claims.
func SignHS256(secret, claims string) string {
	encode := base64.RawURLEncoding.EncodeToString
	text := encode([]byte(`{"alg":"HS256","typ":"JWT"}`)) + "." + encode([]byte(claims))
	mac := hmac.New(sha256.New, []byte(secret))
	mac.Write([]byte(text))
	return text + "." + encode(mac.Sum(nil))
}

// ShopSecret is the HS256 secret of an example application.
const ShopSecret = "the secret with which the shop signs its tokens"

// ShopToken returns a new token of the user ann, signed with [ShopSecret] and valid for an hour.
func ShopToken() string {
	now := time.Now()
	return SignHS256(ShopSecret, fmt.Sprintf(`{"jti":%q,"sub":"ann","iat":%d,"exp":%d}`,
		rand.Text(), now.Unix(), now.Add(time.Hour).Unix()))
}

// Client returns an API client that uses HTTP/2 without TLS.
func Client(t *testing.T, url string) revokdv1connect.RevocationServiceClient {
	t.Helper()
	return revokdv1connect.NewRevocationServiceClient(H2C(t), url, connect.WithReadMaxBytes(16<<20))
}

// H2C returns an HTTP client that uses HTTP/2 without TLS. Its idle connections are closed when the test ends.
func H2C(t *testing.T) *http.Client {
	t.Helper()
	protocols := new(http.Protocols)
	protocols.SetUnencryptedHTTP2(true)
	transport := &http.Transport{Protocols: protocols}
	t.Cleanup(transport.CloseIdleConnections)
	return &http.Client{Transport: transport}
}

// Bearer is a RoundTripper that adds a bearer token. It calls Token for each request, so the token can be rotated.
type Bearer struct {
	http.RoundTripper
	Token func() string
}

// RoundTrip implements [http.RoundTripper].
func (b Bearer) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.Header.Set("Authorization", "Bearer "+b.Token())
	return b.RoundTripper.RoundTrip(r)
}

// HTTPSClient returns an HTTP client with a TLS configuration. Its idle connections are closed when the test ends.
func HTTPSClient(t *testing.T, c *tls.Config) *http.Client {
	t.Helper()
	transport := &http.Transport{TLSClientConfig: c.Clone(), ForceAttemptHTTP2: true} // Transport modifies it
	t.Cleanup(transport.CloseIdleConnections)
	return &http.Client{Transport: transport}
}

// ExpectVerdict returns an error unless the node's verdict on the token with this jti is want.
func ExpectVerdict(
	ctx context.Context, api revokdv1connect.RevocationServiceClient, jti string, want revokdv1.Verdict,
) error {
	res, err := api.Check(ctx, connect.NewRequest(CheckRequest(jti)))
	if err == nil && res.Msg.GetVerdict() != want {
		err = fmt.Errorf("%s, want %s", res.Msg, want)
	}
	return err
}

// Revoke revokes the token with this jti for an hour.
func Revoke(
	ctx context.Context, api revokdv1connect.RevocationServiceClient, jti string, o *revokdv1.WriteOptions,
) error {
	_, err := api.Revoke(ctx, revokeRequest(jti, o))
	return err
}

func revokeRequest(jti string, o *revokdv1.WriteOptions) *connect.Request[revokdv1.RevokeRequest] {
	req := RevokeByID(jti)
	req.Options = o
	return connect.NewRequest(req)
}

// RevokeByID returns a request to revoke the token with this jti for an hour.
func RevokeByID(jti string) *revokdv1.RevokeRequest {
	match := &revokdv1.Match{Claims: map[string]string{"iss": Issuer, "jti": jti}}
	return &revokdv1.RevokeRequest{Target: &revokdv1.RevokeRequest_Match{Match: match}, ExpiresAt: InAnHour()}
}

// ReadBody reads the body of a response. The caller closes it.
func ReadBody(res *http.Response) (string, error) {
	b, err := io.ReadAll(res.Body)
	return string(b), err
}

// FillNode revokes tokens until the node is full.
func FillNode(t *testing.T, api revokdv1connect.RevocationServiceClient) {
	t.Helper()
	for round := 0; ; round++ {
		batch := &revokdv1.RevokeBatchRequest{}
		for i := range 1000 {
			claims := map[string]string{"jti": fmt.Sprint(round, "-", i)}
			batch.Items = append(batch.Items, &revokdv1.RevokeRequest{
				Target: &revokdv1.RevokeRequest_Match{Match: &revokdv1.Match{Claims: claims}}, ExpiresAt: InAnHour(),
			})
		}

		res, err := api.RevokeBatch(t.Context(), connect.NewRequest(batch))
		if err != nil {
			t.Fatal(err)
		}
		if e := res.Msg.GetResults()[999].GetError(); e.GetDetail().GetKind() == "full" {
			return
		} else if e != nil {
			t.Fatalf("RevokeBatch refused its last item with %v, want the kind full", e)
		}
	}
}
