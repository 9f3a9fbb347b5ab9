package edge_test

import (
	"cmp"
	"crypto/tls"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/revokd/revokd/internal/server"
	"github.com/revokd/revokd/internal/shared/pki"
	"github.com/revokd/revokd/internal/testkit/apitest"
)

// Groups of roles in the matrix. This is the second place, beside the routes, that says who may do what, so that neither changes unseen.
const (
	anyone    = "nobody stranger reader subscriber writer admin node subscriber+writer"
	asks      = "reader subscriber writer admin node subscriber+writer"
	writes    = "writer admin node subscriber+writer"
	follows   = "subscriber admin node subscriber+writer"
	adminOnly = "admin"
	noOne     = ""
)

// matrix has a row for each method of the API, and the pages.
var matrix = map[string]string{
	"POST /revokd.v1.RevocationService/Check":        asks,
	"POST /revokd.v1.RevocationService/CheckBatch":   asks,
	"POST /revokd.v1.RevocationService/Explain":      asks,
	"POST /revokd.v1.RevocationService/Status":       asks,
	"POST /revokd.v1.RevocationService/Revoke":       writes,
	"POST /revokd.v1.RevocationService/RevokeBatch":  writes,
	"POST /revokd.v1.RevocationService/RevokeStream": writes,
	"POST /revokd.v1.RevocationService/Block":        writes,
	"POST /revokd.v1.RevocationService/Unblock":      writes,
	"POST /revokd.v1.RevocationService/Withdraw":     adminOnly,
	"POST /revokd.v1.RevocationService/Logout":       writes,
	"POST /revokd.v1.RevocationService/Rotate":       writes,
	"POST /revokd.v1.RevocationService/RotateBatch":  writes,
	"POST /revokd.v1.RevocationService/Rehearse":     writes,
	"POST /revokd.v1.RevocationService/Diagnose":     writes,
	"POST /revokd.v1.ReplicationService/Exchange":    follows,
	"POST /revokd.v1.ReplicationService/Lookup":      follows,
	"POST /revokd.v1.ReplicationService/Report":      follows,
	"POST /revokd.v1.ClusterService/Members":         asks,
	"POST /revokd.v1.ClusterService/Nodes":           asks,
	"POST /revokd.v1.ClusterService/Load":            asks,
	"POST /revokd.v1.ClusterService/Blocks":          writes,
	"POST /revokd.v1.ClusterService/Audit":           "admin node",
	"POST /revokd.v1.ClusterService/Identity":        follows,
	"POST /revokd.v1.ClusterService/Join":            adminOnly,
	"POST /revokd.v1.ClusterService/Leave":           adminOnly,
	"POST /revokd.v1.ClusterService/ChangeVoters":    adminOnly,
	"POST /revokd.v1.ClusterService/Forget":          "admin node",
	"POST /revokd.v1.ClusterService/GossipKeys":      "admin node",
	"POST /revokd.v1.ClusterService/FingerprintKeys": adminOnly,
	"POST /revokd.v1.DevService/MintToken":           asks,

	"POST /grpc.health.v1.Health/Check":                                   anyone,
	"POST /grpc.health.v1.Health/Watch":                                   anyone,
	"POST /grpc.health.v1.Health/List":                                    noOne, // not served
	"POST /grpc.reflection.v1.ServerReflection/ServerReflectionInfo":      asks,
	"POST /grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo": asks,

	"GET /":                      anyone,
	"GET /healthz":               anyone,
	"GET /readyz":                anyone,
	"GET /.well-known/jwks.json": anyone,
	"GET /metrics":               asks,
	"GET /filter":                follows,
	"POST /backup":               adminOnly,
	"POST /backup/stored":        adminOnly,
	"POST /oauth2/introspect":    asks,
	"POST /v1/sync":              asks,
	"GET /console/style.css":     anyone,
	"GET /console/":              asks,

	// What does not exist, or is written otherwise.
	"POST /revokd.v1.RevocationService/Nonsense": noOne,
	"POST /revokd.v1.revocationservice/check":    noOne,
	"POST /revokd.v1.RevocationService/":         noOne,
	"POST //revokd.v1.RevocationService/Check":   noOne,
	"GET /debug/pprof/":                          noOne,
	"GET /debug/vars":                            noOne,
	"GET //metrics":                              noOne,
	"GET /healthz/../metrics":                    noOne,
	"GET /metrics/":                              noOne,
	"GET /healthz/":                              noOne,
	"GET /favicon.ico":                           noOne,
}

// Whoever adds a method or a page is reminded to say who may call it.
func TestEveryMethodHasARow(t *testing.T) {
	t.Parallel()
	routes := apitest.Start(t).Server.Routes()
	check := func(method, path string) {
		if _, ok := matrix[method+" "+path]; !ok {
			t.Errorf("%s %s has no row in the matrix", method, path)
		}
		routed := slices.ContainsFunc(routes, func(r server.Route) bool { return r.Path == path })
		if !routed && matrix[method+" "+path] != noOne {
			t.Errorf("%s has no route", path)
		}
	}
	n := 0
	for _, file := range []protoreflect.FullName{"revokd.v1", "grpc.health.v1"} {
		protoregistry.GlobalFiles.RangeFilesByPackage(file, func(f protoreflect.FileDescriptor) bool {
			for i := range f.Services().Len() {
				svc := f.Services().Get(i)
				for j := range svc.Methods().Len() {
					n++
					check(http.MethodPost, "/"+string(svc.FullName())+"/"+string(svc.Methods().Get(j).Name()))
				}
			}
			return true
		})
	}
	if n < 18 {
		t.Errorf("%d methods in the descriptors", n)
	}
}

// Every route stands in a file with its roles and limits, so that none changes unseen.
func TestRoutes(t *testing.T) {
	t.Parallel()
	var got strings.Builder
	for _, r := range apitest.Start(t).Server.Routes() {
		fmt.Fprintf(&got, "%s %s subtree=%t roles=%v open=%s body=%d stream=%t audit=%s\n",
			cmp.Or(r.Method, "*"), r.Path, r.Subtree, r.Roles, r.Open, r.MaxBody, r.Stream, r.Audit)
		if _, ok := matrix[cmp.Or(r.Method, http.MethodPost)+" "+r.Path]; !ok && (r.Open == "" || r.Open == server.Anybody) {
			t.Errorf("%s has no row in the matrix", r.Path)
		}
	}
	if want, err := os.ReadFile("testdata/routes"); err != nil || string(want) != got.String() {
		t.Errorf("testdata/routes differs (%v). The routes are:\n%s", err, &got)
	}
}

// TestMatrix: every method and page, by every role, with a certificate, with a token and with neither, with and without TLS.
func TestMatrix(t *testing.T) {
	t.Parallel()
	set := apitest.Tokens(t)
	withTokens := func(c *apitest.Setup) { c.API.Credentials = set }
	clockNoon := func(c *apitest.Setup) { c.API.Now = func() time.Time { return apitest.Noon } }
	var callers []string
	for _, role := range pki.ClientRoles() {
		callers = append(callers, string(role))
	}
	bare := func(s *apitest.TLSFixture) *tls.Config {
		src, err := pki.Load(pki.Config{CA: filepath.Join(s.Dir, pki.AuthorityCert), Clock: s.CertClock})
		if err != nil {
			t.Fatal(err)
		}
		return src.ClientConfig("")
	}
	try := func(t *testing.T, s *apitest.TLSFixture, who, token string, allowed func(roles []string) bool) {
		t.Helper()
		s.Bearer = token
		for row, roles := range matrix {
			method, path, _ := strings.Cut(row, " ")
			code, text := statusOf(s, method, path)
			unknown := code == http.StatusUnauthorized || code == http.StatusTooManyRequests && strings.Contains(text, "unknown or expired")
			refused := unknown || code == http.StatusForbidden && strings.Contains(text, "role may not do this")
			want := allowed(strings.Fields(roles))
			if roles == noOne && who != "nobody" && who != "stranger" && who != "anybody" {
				// By this a client tells a method that the node lacks from one that its role may not call.
				if code != http.StatusNotFound {
					t.Errorf("%s as %s: %d %s, want 404", row, who, code, text)
				}
				continue
			}
			if refused == want {
				t.Errorf("%s as %s: %d %s, allowed %v", row, who, code, text, want)
			}
			if stranger := who == "nobody" || who == "stranger"; refused && unknown != stranger {
				t.Errorf("%s as %s: %d %s", row, who, code, text)
			}
		}
	}
	has := func(who string) func([]string) bool {
		return func(roles []string) bool { return slices.Contains(roles, who) }
	}

	t.Run("certificates", func(t *testing.T) {
		s := apitest.StartTLS(t, clockNoon)
		for _, who := range append(callers, "node") {
			s.As(s.Source(t, pki.Role(who), "a-"+strings.ReplaceAll(who, "+", "-")).ClientConfig("n1"))
			try(t, s, who, "", has(who))
		}
		s.As(bare(s))
		try(t, s, "nobody", "", has("nobody"))
		// Without a file of credentials no token is one.
		try(t, s, "stranger", apitest.TokenOf("admin"), has("stranger"))
	})
	t.Run("tokens over TLS", func(t *testing.T) {
		s := apitest.StartTLS(t, withTokens, clockNoon)
		s.As(bare(s))
		for _, who := range callers {
			try(t, s, who, apitest.TokenOf(who), has(who))
		}
		try(t, s, "nobody", "", has("nobody"))
		try(t, s, "stranger", apitest.TokenOf("nobody"), has("stranger"))
		// A wrong token is not made good by a certificate, and a good one may less than the certificate beside it.
		s.As(s.Source(t, pki.RoleAdmin, "root").ClientConfig("n1"))
		try(t, s, "stranger", apitest.TokenOf("nobody"), has("stranger"))
		try(t, s, "reader", apitest.TokenOf("reader"), has("reader"))
		try(t, s, "admin", "", has("admin"))
	})
	t.Run("tokens on loopback", func(t *testing.T) {
		s := &apitest.TLSFixture{Fixture: apitest.Start(t, withTokens, clockNoon)}
		for _, who := range callers {
			try(t, s, who, apitest.TokenOf(who), has(who))
		}
		try(t, s, "nobody", "", has("nobody"))
		try(t, s, "stranger", apitest.TokenOf("nobody"), has("stranger"))
	})
	t.Run("open", func(t *testing.T) { // on loopback, without anything
		s := &apitest.TLSFixture{Fixture: apitest.Start(t, clockNoon)}
		try(t, s, "anybody", "", func([]string) bool { return true })
	})
}
