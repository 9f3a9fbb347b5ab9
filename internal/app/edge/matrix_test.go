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

// Groups of callers in the matrix. "nobody" sends no credential, and "stranger" an unknown token.
const (
	anyone      = "nobody stranger reader subscriber writer admin node subscriber+writer"
	readers     = "reader subscriber writer admin node subscriber+writer"
	writers     = "writer admin node subscriber+writer"
	subscribers = "subscriber admin node subscriber+writer"
	adminOnly   = "admin"
	noOne       = ""
)

// matrix says who may call each method and page. It deliberately repeats the roles of the routes, so that they cannot
// change by accident.
var matrix = map[string]string{
	"POST /revokd.v1.RevocationService/Check":        readers,
	"POST /revokd.v1.RevocationService/CheckBatch":   readers,
	"POST /revokd.v1.RevocationService/Explain":      readers,
	"POST /revokd.v1.RevocationService/Status":       readers,
	"POST /revokd.v1.RevocationService/Revoke":       writers,
	"POST /revokd.v1.RevocationService/RevokeBatch":  writers,
	"POST /revokd.v1.RevocationService/RevokeStream": writers,
	"POST /revokd.v1.RevocationService/Block":        writers,
	"POST /revokd.v1.RevocationService/Unblock":      writers,
	"POST /revokd.v1.RevocationService/Withdraw":     adminOnly,
	"POST /revokd.v1.RevocationService/Logout":       writers,
	"POST /revokd.v1.RevocationService/Rotate":       writers,
	"POST /revokd.v1.RevocationService/RotateBatch":  writers,
	"POST /revokd.v1.RevocationService/Rehearse":     writers,
	"POST /revokd.v1.RevocationService/Diagnose":     writers,
	"POST /revokd.v1.ReplicationService/Exchange":    subscribers,
	"POST /revokd.v1.ReplicationService/Lookup":      subscribers,
	"POST /revokd.v1.ReplicationService/Report":      subscribers,
	"POST /revokd.v1.ClusterService/Members":         readers,
	"POST /revokd.v1.ClusterService/Nodes":           readers,
	"POST /revokd.v1.ClusterService/Load":            readers,
	"POST /revokd.v1.ClusterService/Blocks":          writers,
	"POST /revokd.v1.ClusterService/Audit":           "admin node",
	"POST /revokd.v1.ClusterService/Identity":        subscribers,
	"POST /revokd.v1.ClusterService/Join":            adminOnly,
	"POST /revokd.v1.ClusterService/Leave":           adminOnly,
	"POST /revokd.v1.ClusterService/ChangeVoters":    adminOnly,
	"POST /revokd.v1.ClusterService/Forget":          "admin node",
	"POST /revokd.v1.ClusterService/GossipKeys":      "admin node",
	"POST /revokd.v1.ClusterService/FingerprintKeys": adminOnly,
	"POST /revokd.v1.DevService/MintToken":           readers,

	"POST /grpc.health.v1.Health/Check":                                   anyone,
	"POST /grpc.health.v1.Health/Watch":                                   anyone,
	"POST /grpc.health.v1.Health/List":                                    noOne, // not served
	"POST /grpc.reflection.v1.ServerReflection/ServerReflectionInfo":      readers,
	"POST /grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo": readers,

	"GET /":                      anyone,
	"GET /healthz":               anyone,
	"GET /readyz":                anyone,
	"GET /.well-known/jwks.json": anyone,
	"GET /metrics":               readers,
	"GET /conditions":            readers,
	"GET /filter":                subscribers,
	"POST /backup":               adminOnly,
	"POST /backup/stored":        adminOnly,
	"POST /oauth2/introspect":    readers,
	"POST /v1/sync":              readers,
	"GET /console/style.css":     anyone,
	"GET /console/":              readers,

	// Unknown paths, and misspellings of known ones.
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

// Every RPC method in the schema has a row in the access matrix, and a route unless its row allows no one.
func TestEveryMethodHasARow(t *testing.T) {
	t.Parallel()
	routes := apitest.Start(t).Server.Routes()
	check := func(method, path string) {
		if _, ok := matrix[method+" "+path]; !ok {
			t.Errorf("%s %s has no row in the matrix, want one", method, path)
		}
		routed := slices.ContainsFunc(routes, func(r server.Route) bool { return r.Path == path })
		if !routed && matrix[method+" "+path] != noOne {
			t.Errorf("%s has no route, want one", path)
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
	// Guard against passing only because the loop has found no methods.
	if n < 18 {
		t.Errorf("the descriptors have %d methods, want at least 18", n)
	}
}

// The routes, with their roles and limits, match the golden file testdata/routes and have rows in the access matrix.
func TestRoutesMatchGoldenFile(t *testing.T) {
	t.Parallel()
	var got strings.Builder
	for _, r := range apitest.Start(t).Server.Routes() {
		fmt.Fprintf(&got, "%s %s subtree=%t roles=%v open=%s body=%d stream=%t audit=%s\n",
			cmp.Or(r.Method, "*"), r.Path, r.Subtree, r.Roles, r.Open, r.MaxBody, r.Stream, r.Audit)
		_, hasRow := matrix[cmp.Or(r.Method, http.MethodPost)+" "+r.Path]
		needsRow := r.Open == "" || r.Open == server.Anybody // the other routes do their own authentication
		if needsRow && !hasRow {
			t.Errorf("%s has no row in the matrix, want one", r.Path)
		}
	}

	if want, err := os.ReadFile("testdata/routes"); err != nil || string(want) != got.String() {
		t.Errorf("Routes() differs from testdata/routes (%v), want them equal. The routes are:\n%s", err, &got)
	}
}

// Each method and page admits exactly the callers in the access matrix, with certificates, with tokens or with neither.
func TestAccessMatrix(t *testing.T) {
	t.Parallel()
	set := apitest.Tokens(t)
	withTokens := func(c *apitest.Setup) { c.API.Credentials = set }
	clockNoon := func(c *apitest.Setup) { c.API.Now = func() time.Time { return apitest.Noon } }
	var callers []string
	for _, role := range pki.ClientRoles() {
		callers = append(callers, string(role))
	}
	withoutCertificate := func(s *apitest.TLSFixture) *tls.Config {
		src, err := pki.Load(pki.Config{CA: filepath.Join(s.Dir, pki.AuthorityCert), Clock: s.CertClock})
		if err != nil {
			t.Fatal(err)
		}
		return src.ClientConfig("")
	}

	// checkAllRows requests every row of the matrix as who, and checks whether it is refused.
	checkAllRows := func(t *testing.T, s *apitest.TLSFixture, who, token string, allowed func(roles []string) bool) {
		t.Helper()
		s.Bearer = token
		for row, roles := range matrix {
			method, path, _ := strings.Cut(row, " ")
			code, text := statusOf(s, method, path)
			unknown := code == http.StatusUnauthorized ||
				code == http.StatusTooManyRequests && strings.Contains(text, "unknown or expired")
			refused := unknown || code == http.StatusForbidden && strings.Contains(text, "role may not do this")
			want := allowed(strings.Fields(roles))
			authenticated := who != "nobody" && who != "stranger" && who != "anybody"
			if roles == noOne && authenticated {
				// The 404 tells a client that the node lacks a method, rather than that its role may not call it.
				if code != http.StatusNotFound {
					t.Errorf("%s as %s: %d %s, want 404", row, who, code, text)
				}
				continue
			}
			if refused == want {
				t.Errorf("%s as %s = %d %s, want allowed: %v", row, who, code, text, want)
			}
			if stranger := who == "nobody" || who == "stranger"; refused && unknown != stranger {
				t.Errorf("%s as %s = %d %s, want 403 exactly if the caller is authenticated", row, who, code, text)
			}
		}
	}
	rowLists := func(who string) func([]string) bool {
		return func(roles []string) bool { return slices.Contains(roles, who) }
	}

	t.Run("certificates", func(t *testing.T) {
		s := apitest.StartTLS(t, clockNoon)
		for _, who := range append(callers, "node") {
			s.As(s.Source(t, pki.Role(who), "a-"+strings.ReplaceAll(who, "+", "-")).ClientConfig("n1"))
			checkAllRows(t, s, who, "", rowLists(who))
		}
		s.As(withoutCertificate(s))
		checkAllRows(t, s, "nobody", "", rowLists("nobody"))
		// Without a credentials file, no token is valid.
		checkAllRows(t, s, "stranger", apitest.TokenOf("admin"), rowLists("stranger"))
	})
	t.Run("tokens over TLS", func(t *testing.T) {
		s := apitest.StartTLS(t, withTokens, clockNoon)
		s.As(withoutCertificate(s))
		for _, who := range callers {
			checkAllRows(t, s, who, apitest.TokenOf(who), rowLists(who))
		}
		checkAllRows(t, s, "nobody", "", rowLists("nobody"))
		checkAllRows(t, s, "stranger", apitest.TokenOf("nobody"), rowLists("stranger"))

		// A token takes precedence over a certificate, even if it is wrong or has fewer rights.
		s.As(s.Source(t, pki.RoleAdmin, "root").ClientConfig("n1"))
		checkAllRows(t, s, "stranger", apitest.TokenOf("nobody"), rowLists("stranger"))
		checkAllRows(t, s, "reader", apitest.TokenOf("reader"), rowLists("reader"))
		checkAllRows(t, s, "admin", "", rowLists("admin"))
	})
	t.Run("tokens on loopback", func(t *testing.T) {
		s := &apitest.TLSFixture{Fixture: apitest.Start(t, withTokens, clockNoon)}
		for _, who := range callers {
			checkAllRows(t, s, who, apitest.TokenOf(who), rowLists(who))
		}
		checkAllRows(t, s, "nobody", "", rowLists("nobody"))
		checkAllRows(t, s, "stranger", apitest.TokenOf("nobody"), rowLists("stranger"))
	})
	t.Run("open", func(t *testing.T) { // on loopback, without TLS or credentials
		s := &apitest.TLSFixture{Fixture: apitest.Start(t, clockNoon)}
		checkAllRows(t, s, "anybody", "", func([]string) bool { return true })
	})
}
