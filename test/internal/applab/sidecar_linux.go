//go:build long

package applab

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"strings"
	"time"

	"connectrpc.com/connect"

	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/testkit/agentproc"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
	"github.com/revokd/revokd/test/internal/faultlab"
	"github.com/revokd/revokd/test/internal/harness"
)

// AppSecret is the HMAC secret that signs the tokens of the applications.
const AppSecret = "a secret of an application, 32 bytes and more"

// SidecarApp is an application that sends whole tokens to a sidecar, as JSON over HTTP/1.1. It never retries.
type SidecarApp struct {
	api revokdv1connect.RevocationServiceClient
}

// StartSidecar starts "revokd sidecar" on the host of the applications.
func (s *Site) StartSidecar() SidecarApp {
	s.T.Helper()
	return s.StartSidecarOf(s.Program)
}

// StartSidecarOf is like [Site.StartSidecar], with another program than that of the nodes.
func (s *Site) StartSidecarOf(program string) SidecarApp {
	t := s.T
	t.Helper()
	args := append(s.Near.Command(), program, "sidecar", "--api-addr", "127.0.0.1:0",
		"--issuers", s.Path("issuers.json"),
		"--tls-cert", s.Path("tls/sub.crt"), "--tls-key", s.Path("tls/sub.key"), "--tls-ca", s.Path("tls/ca.crt"),
		"--max-staleness", s.maxStaleness.String(), "--follow", strings.Join(s.addresses(s.Near), ","))
	if s.NeedsToken() {
		args = append(args, "--token-file", s.Path("app.token"))
	}

	web := &http.Client{Transport: &http.Transport{DialContext: s.Near.Dial}}
	t.Cleanup(web.CloseIdleConnections)
	ctx, cancel := context.WithTimeout(t.Context(), harness.Patience)
	defer cancel()
	env := []string{"HOME=" + s.Home, "PATH=" + os.Getenv("PATH")}
	p, err := agentproc.Start(ctx, agentproc.Config{Args: args, Env: env, Dir: s.Home, HTTP: web})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		p.Kill()
		if t.Failed() {
			t.Logf("sidecar:\n%s", harness.Tail(p.Stderr()))
		}
	})
	return SidecarApp{revokdv1connect.NewRevocationServiceClient(web, p.URL, connect.WithProtoJSON())}
}

// appToken returns a signed token that has the id as its jti and its user.
func appToken(id string) string {
	return harness.SignHS256(AppSecret, fmt.Sprintf(`{"iss":%q,"jti":%q,"sub":%q,"iat":%d,"exp":%d}`,
		harness.Issuer, id, id, FirstLogin.Unix(), FirstLogin.Add(23*time.Hour).Unix()))
}

// CheckToken implements [Endpoint].
func (b SidecarApp) CheckToken(ctx context.Context, id string) (revocation.Status, error) {
	req := &revokdv1.CheckRequest{Subject: &revokdv1.CheckRequest_Token{Token: appToken(id)}}
	res, err := b.api.Check(ctx, connect.NewRequest(req))
	if err != nil {
		return revocation.Unknown, err
	}
	v := faultlab.Verdicts[res.Msg.GetVerdict()]
	if v == revocation.Unknown {
		return v, fmt.Errorf("%v", res.Msg)
	}
	return v, nil
}

// EndSession implements [Endpoint].
func (b SidecarApp) EndSession(ctx context.Context, id string, everywhere bool) error {
	req := &revokdv1.RevokeRequest{Target: &revokdv1.RevokeRequest_Token{Token: appToken(id)}}
	if everywhere {
		req.Target = &revokdv1.RevokeRequest_Who{Who: &revokdv1.Who{User: id}}
	}
	res, err := b.api.Revoke(ctx, connect.NewRequest(req))
	if err == nil && res.Msg.GetReceipt().GetAck() < revokdv1.AckLevel_ACK_LEVEL_QUORUM {
		err = fmt.Errorf("no majority has confirmed it: %v", res.Msg)
	}
	return err
}
