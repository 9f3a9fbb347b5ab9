// These tests cover the errors of all client packages. They are here because they import gRPC.

package revokdgrpc_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"connectrpc.com/connect"
	"github.com/golang-jwt/jwt/v5"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/revokd/revokd/client"
	"github.com/revokd/revokd/client/revokdauth"
	"github.com/revokd/revokd/client/revokdgrpc"
	"github.com/revokd/revokd/client/revokdhttp"
	"github.com/revokd/revokd/client/revokdjwt"
	"github.com/revokd/revokd/embedded"
	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/internal/replica"
	revokdtoken "github.com/revokd/revokd/internal/token"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
	"github.com/revokd/revokd/revokdtest"
)

// wantStatus checks that err maps to the HTTP status want, and to the corresponding gRPC code. Only a 503 may ask for a
// retry. No response may show the word "secret", which tests put into the text of err.
func wantStatus(t *testing.T, what string, err error, want int) {
	t.Helper()
	r := revokdhttp.RefusalOf(err)
	if err == nil || r.Status != want {
		t.Errorf("%s: revokdhttp.RefusalOf(%v) = %+v, want status %d", what, err, r, want)
	}
	if (r.RetryAfter > 0) != (want == 503) {
		t.Errorf("%s: RetryAfter = %v for status %d, want one exactly for 503", what, r.RetryAfter, want)
	}
	if (r.Challenge != "") != (want < 500) {
		t.Errorf("%s: Challenge = %q for status %d, want one exactly below 500", what, r.Challenge, want)
	}

	code := map[int]codes.Code{
		400: codes.Unauthenticated, 401: codes.Unauthenticated, 500: codes.Internal, 503: codes.Unavailable,
	}[want]
	got := revokdgrpc.RefusalOf(err)
	s := status.Convert(got)
	hasRetryInfo, wantRetryInfo := len(s.Details()) > 0, want == 503
	if s.Code() != code || hasRetryInfo != wantRetryInfo || !errors.Is(got, err) {
		t.Errorf("%s: revokdgrpc.RefusalOf(%v) = %v with %v, want %v", what, err, got, s.Details(), code)
	}
	if strings.Contains(r.Description+s.Message(), "secret") {
		t.Errorf("%s: RefusalOf has the messages %q and %q, want them without the text of the error",
			what, r.Description, s.Message())
	}
}

// Each exported error maps to the response that the comment of package client lists for it, also when it is wrapped. An
// error that matches several gets the response that is listed first.
func TestEachSentinelHasItsResponse(t *testing.T) {
	type row struct {
		err    error
		status int
	}
	rows := map[string]row{
		"client.ErrRevoked":          {client.ErrRevoked, 401},
		"client.ErrExpired":          {client.ErrExpired, 401},
		"client.ErrReused":           {client.ErrReused, 401},
		"client.ErrInvalid":          {client.ErrInvalid, 401},
		"client.ErrRefused":          {client.ErrRefused, 500},
		"client.ErrConfig":           {client.ErrConfig, 500},
		"client.ErrKeyChanged":       {client.ErrKeyChanged, 500},
		"client.ErrUnknown":          {client.ErrUnknown, 503},
		"client.ErrUnavailable":      {client.ErrUnavailable, 503},
		"client.ErrNotConfirmed":     {client.ErrNotConfirmed, 503},
		"client.ErrClosed":           {client.ErrClosed, 503},
		"revokdauth.ErrNoToken":      {revokdauth.ErrNoToken, 401},
		"revokdauth.ErrInvalidToken": {revokdauth.ErrInvalidToken, 401},
		"revokdauth.ErrConfig":       {revokdauth.ErrConfig, 500},
		"revokdhttp.ErrRequest":      {revokdhttp.ErrRequest, 400},
		"revokdhttp.ErrNoToken":      {revokdhttp.ErrNoToken, 401},
		"revokdhttp.ErrInvalidToken": {revokdhttp.ErrInvalidToken, 401},
		"revokdhttp.ErrConfig":       {revokdhttp.ErrConfig, 500},
		"revokdhttp.ErrNotDecided":   {revokdhttp.ErrNotDecided, 503},
		"revokdgrpc.ErrNoToken":      {revokdgrpc.ErrNoToken, 401},
		"revokdgrpc.ErrInvalidToken": {revokdgrpc.ErrInvalidToken, 401},
		"revokdgrpc.ErrConfig":       {revokdgrpc.ErrConfig, 500},
		"revokdgrpc.ErrNotDecided":   {revokdgrpc.ErrNotDecided, 503},
		"revokdjwt.ErrConfig":        {revokdjwt.ErrConfig, 500},
		"embedded.ErrStopped":        {embedded.ErrStopped, 503},
		"token.ErrKeysUnavailable":   {revokdtoken.ErrKeysUnavailable, 503},
		"context.Canceled":           {context.Canceled, 503},
		"context.DeadlineExceeded":   {context.DeadlineExceeded, 503},

		"an unknown error":            {errors.New("unknown"), 503},
		"refused by all nodes":        {errors.Join(client.ErrUnavailable, client.ErrRefused), 500},
		"reused, and not here yet":    {errors.Join(client.ErrReused, client.ErrUnavailable), 401},
		"Claims has failed":           {errors.Join(revokdgrpc.ErrInvalidToken, client.ErrConfig), 401},
		"Allow has failed":            {errors.Join(revokdgrpc.ErrNotDecided, client.ErrRefused), 503},
		"Allow finds a token invalid": {errors.Join(revokdhttp.ErrNotDecided, client.ErrInvalid), 503},
	}
	for name, r := range rows {
		wantStatus(t, name, fmt.Errorf("secret: %w", r.err), r.status)
	}

	// The table must cover every error that the source exports.
	for _, name := range exportedErrors() {
		if rows[name].err == nil {
			t.Errorf("%s has no row here, and needs one in the comment of package client too", name)
		}
	}

	// No error gives no refusal.
	if err := revokdgrpc.RefusalOf(nil); err != nil {
		t.Errorf("revokdgrpc.RefusalOf(nil) = %v, want nil", err)
	}
}

// exportedErrors returns the names of the sentinels in the source of the client packages.
func exportedErrors() (names []string) {
	for _, pattern := range []string{"../*.go", "../*/*.go", "../../embedded/*.go"} {
		for _, path := range must(filepath.Glob(pattern)) {
			file := must(parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution))
			for node := range ast.Preorder(file) {
				if spec, ok := node.(*ast.ValueSpec); ok && strings.HasPrefix(spec.Names[0].Name, "Err") {
					names = append(names, file.Name.Name+"."+spec.Names[0].Name)
				}
			}
		}
	}
	return names
}

// refusingTransport is an HTTP transport that fails the calls whose path begins with prefix, as if the node had
// returned err().
type refusingTransport struct {
	http.RoundTripper
	prefix string
	err    func() error
}

func (n refusingTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	if !strings.HasPrefix(r.URL.Path, n.prefix) {
		return n.RoundTripper.RoundTrip(r)
	}
	w := httptest.NewRecorder()
	err := errors.Join(r.Body.Close(), connect.NewErrorWriter().Write(w, r, n.err()))
	res := w.Result()
	res.ProtoMajor = 2 // as a stream needs
	return res, err
}

// openRefused opens a client whose calls fail with err() if their path begins with prefix. It retries without delay.
func openRefused(ctx context.Context, addr, prefix string, err func() error) (*client.Client, error) {
	cfg := client.Config{
		Addrs: []string{addr}, MinBackoff: time.Microsecond, MaxBackoff: time.Microsecond,
		Slog: slog.New(slog.DiscardHandler),
	}
	replica.HooksOf(&cfg).Transport = func(base http.RoundTripper) http.RoundTripper {
		return refusingTransport{base, prefix, err}
	}
	return client.Open(ctx, cfg)
}

// For each refusal that a node can send, a write returns ErrRefused if a retry is useless, and ErrUnavailable if not;
// Rotate has its own errors for bad tokens. That also holds for a bare code without an ErrorDetail, so it does not
// depend on the node's release.
func TestWriteErrorsSayWhetherRetryHelps(t *testing.T) {
	t.Parallel()
	// answers holds the error that all writes get at present. Each call puts it back for the next one.
	answers := make(chan error, 1)
	c := must(openRefused(t.Context(), startNode(t), "/"+revokdv1connect.RevocationServiceName, func() error {
		err := <-answers
		answers <- err
		return err
	}))
	defer c.Close()

	ctx, who, match := t.Context(), client.User(1), client.Match{"jti": "1"}
	calls := map[string]func() error{
		"Logout":         func() error { return errorOf(c.Logout(ctx, "a.b.c")) },
		"Revoke":         func() error { return errorOf(c.Revoke(ctx, match)) },
		"BlockWho":       func() error { return errorOf(c.BlockWho(ctx, who)) },
		"UnblockWho":     func() error { return errorOf(c.UnblockWho(ctx, who)) },
		"RehearseRevoke": func() error { return errorOf(c.RehearseRevoke(ctx, match)) },
		"Rotate":         func() error { return errorOf(c.Rotate(ctx, "a.b.c")) },
		"RevokeAll": func() error {
			return errorOf(c.RevokeAll(ctx, slices.Values([]client.Item{{Match: match}}), nil))
		},
	}
	sentinels := []error{client.ErrRefused, client.ErrUnavailable, client.ErrInvalid, client.ErrExpired}

	// All declared refusals, and then some bare codes. Those that look alike to the client are tried once.
	all := append(refusal.All(), refusal.Of(refusal.ErrNoNode), refusal.Of(refusal.ErrNotHere),
		refusal.Refusal{Code: "not_found"}, refusal.Refusal{Code: refusal.FailedPrecondition},
		refusal.Refusal{Code: "unimplemented"}, refusal.Refusal{Code: refusal.Unavailable, RetryAfter: 1})
	seen := map[string]bool{}
	for _, r := range all {
		what := fmt.Sprint(r.Code, " ", r.Kind, " ", r.Final())
		if seen[what] {
			continue
		}
		seen[what] = true

		// Make all writes fail with this refusal, encoded as a node would send it.
		var code connect.Code
		if err := code.UnmarshalText([]byte(r.Code)); err != nil {
			t.Fatalf("UnmarshalText: %v", err)
		}
		answer := connect.NewError(code, errors.New(r.Message))
		if r.Kind != "" {
			answer.AddDetail(must(connect.NewErrorDetail(&revokdv1.ErrorDetail{Kind: r.Kind, Field: r.Field})))
		}
		answers <- answer

		for name, call := range calls {
			want, wantHTTP := []error{client.ErrRefused}, 500
			switch {
			case !r.Final() || r.Code == refusal.Aborted: // a write that was late or overtaken may win the next time
				want, wantHTTP = []error{client.ErrUnavailable}, 503
			case name == "Rotate" && r.Kind == "expired":
				want, wantHTTP = []error{client.ErrExpired}, 401
			case name == "Rotate" && (r.Code == refusal.InvalidArgument || r.Kind == "not_yet_valid"):
				want, wantHTTP = []error{client.ErrInvalid}, 401
			}

			err := call()
			got := slices.DeleteFunc(slices.Clone(sentinels), func(s error) bool { return !errors.Is(err, s) })
			if !slices.Equal(got, want) || connect.CodeOf(err) != code {
				t.Errorf("%s, %s: %v matches %q, want %q and the code %v", what, name, err, got, want, code)
			}
			wantStatus(t, what+", "+name, err, wantHTTP)
		}
		<-answers
	}
}

// errorOf returns the error of a call with two results.
func errorOf[T any](_ T, err error) error { return err }

// Open retries until ctx is canceled, here at the third call. Its error then maps to 500 if the node has refused the
// credential, and to 503 if the node was only unavailable.
func TestOpenErrorSaysWhetherRetryHelps(t *testing.T) {
	for code, want := range map[connect.Code]int{connect.CodeUnauthenticated: 500, connect.CodeUnavailable: 503} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			calls := 0
			_, err := openRefused(ctx, "127.0.0.1:1", "/", func() error {
				calls++
				if calls == 3 {
					cancel()
				}
				return connect.NewError(code, errors.New("no"))
			})
			wantStatus(t, "Open, "+code.String(), err, want)
			if !errors.Is(err, client.ErrUnavailable) {
				t.Errorf("Open, %v: %v, want ErrUnavailable", code, err)
			}
		})
	}
}

// Failures that come from the application's own mistakes map to 500, because neither a retry nor a new login helps. An
// outage maps to 503.
func TestMistakesGive500AndOutage503(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, other := revokdtest.New(t), revokdtest.New(t)
		request := func(raw string) context.Context { return must(revokdauth.Check(t.Context(), n.Client, raw)) }
		ahead := revokdtest.Claims{"iat": time.Now().Unix() + 50} // issued after the cutoff of a logout
		decoded := revokdauth.Decode(request(n.Token("dan")), new(int))
		for what, err := range map[string]error{
			"a wrong key":          errorOf(n.Logout(t.Context(), other.Token("ann"))),
			"no user":              errorOf(revokdauth.LogoutEverywhere(request(n.Token(nil)))),
			"an incomplete logout": errorOf(revokdauth.LogoutEverywhere(request(n.Token("bob", ahead)))),
			"a bad refresh token":  errorOf(revokdauth.Logout(request(n.Token("cy")), client.RefreshToken("opaque"))),
			"an empty id":          errorOf(n.LogoutUser(t.Context(), client.User(""))),
			"invalid UTF-8":        errorOf(n.BlockWho(t.Context(), client.User("\xff"))),
			"no confirmation":      errorOf(n.Revoke(t.Context(), client.Match{})),
			"a float in a match":   errorOf(n.Revoke(t.Context(), client.Match{"sub": 1.5})),
			"Decode":               decoded,
		} {
			wantStatus(t, what, err, 500)
		}

		// The error of Decode still wraps its cause.
		if _, ok := errors.AsType[*json.UnmarshalTypeError](decoded); !ok {
			t.Errorf("Decode into an int = %v, want an UnmarshalTypeError", decoded)
		}

		// Accept a request, and cut the connection to the node before its logout.
		ctx := request(n.Token("eve"))
		n.Cut()
		wantStatus(t, "an outage", errorOf(revokdauth.Logout(ctx)), 503)
	})
}

// An error of revokdjwt maps to 401 if the token is at fault, and to 503 if the keys are unavailable or the context has
// ended.
func TestRevokdjwtErrorsMapTo401Or503(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, other := revokdtest.New(t), revokdtest.New(t)
		ended, cancel := context.WithCancel(t.Context())
		cancel()
		verify := func(ctx context.Context, raw string, keyErr error) error {
			return errorOf(must(revokdjwt.New(revokdjwt.Config{
				Allow: n.Allow, Algorithms: []string{"HS256"}, AnyIssuer: true,
				Keys: func(*jwt.Token) (any, error) { return n.Secret, keyErr },
			})).Verify(ctx, raw))
		}

		wantStatus(t, "garbage", verify(t.Context(), "a.b.c", nil), 401)
		wantStatus(t, "another key", verify(t.Context(), other.Token(1), nil), 401)
		wantStatus(t, "expired", verify(t.Context(), n.Token(1, revokdtest.Claims{"exp": time.Now().Unix()}), nil), 401)
		wantStatus(t, "an unknown kid", verify(t.Context(), n.Token(1), errors.New("no such key")), 401)
		for _, cause := range []error{client.ErrUnknown, revokdtoken.ErrKeysUnavailable, context.DeadlineExceeded} {
			wantStatus(t, "no keys", verify(t.Context(), n.Token(1), cause), 503)
		}
		wantStatus(t, "an ended context", verify(ended, n.Token(1), nil), 503)
	})
}
