// This test covers package client and all public packages below it. It is here because it imports gRPC, which
// "go mod tidy" would otherwise bring into every application.

package revokdgrpc_test

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"iter"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/revokd/revokd/client"
	"github.com/revokd/revokd/client/revokdauth"
	"github.com/revokd/revokd/client/revokdgrpc"
	"github.com/revokd/revokd/client/revokdhttp"
	"github.com/revokd/revokd/client/revokdjwt"
	"github.com/revokd/revokd/internal/app/edge"
	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/revocation"
	revokdtoken "github.com/revokd/revokd/internal/token"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// functions lists the exported functions by name, because reflection finds only methods. TestClientSurvivesBadArguments
// fails if one is missing.
var functions = map[string]any{
	"client.Acknowledged": client.Acknowledged, "client.After": client.After, "client.Allow": client.Allow,
	"client.Because": client.Because, "client.Comment": client.Comment, "client.Confirm": client.Confirm,
	"client.Deny": client.Deny, "client.DenyAfter": client.DenyAfter, "client.ExpiresAt": client.ExpiresAt,
	"client.Grace": client.Grace, "client.ID": client.ID[string], "client.IdempotencyKey": client.IdempotencyKey,
	"client.IssuedBefore": client.IssuedBefore, "client.Keep": client.Keep, "client.LoadTLS": client.LoadTLS,
	"client.NewRows": client.NewRows[string], "client.Open": client.Open,
	"client.RefreshToken": client.RefreshToken, "client.User": client.User[string],
	"client.Verified": client.Verified, "client.WithAfter": client.WithAfter,

	"revokdauth.Check": revokdauth.Check, "revokdauth.Claims": revokdauth.Claims,
	"revokdauth.Decode": revokdauth.Decode, "revokdauth.Logout": revokdauth.Logout,
	"revokdauth.LogoutEverywhere": revokdauth.LogoutEverywhere, "revokdauth.New": revokdauth.New,
	"revokdauth.LogoutOtherDevices": revokdauth.LogoutOtherDevices, "revokdauth.User": revokdauth.User,
	"revokdauth.Token": revokdauth.Token, "revokdauth.ChangePassword": revokdauth.ChangePassword,

	"revokdgrpc.FromContext": revokdgrpc.FromContext,
	"revokdgrpc.New":         revokdgrpc.New, "revokdgrpc.NewContext": revokdgrpc.NewContext,
	"revokdgrpc.PassOnStream": revokdgrpc.PassOnStream, "revokdgrpc.PassOnUnary": revokdgrpc.PassOnUnary,
	"revokdgrpc.Protect": revokdgrpc.Protect, "revokdgrpc.RefusalOf": revokdgrpc.RefusalOf,
	"revokdgrpc.Check": revokdgrpc.Check, "revokdgrpc.CheckStream": revokdgrpc.CheckStream,

	"revokdhttp.Check":  revokdhttp.Check,
	"revokdhttp.Cookie": revokdhttp.Cookie, "revokdhttp.FromContext": revokdhttp.FromContext,
	"revokdhttp.New": revokdhttp.New, "revokdhttp.NewContext": revokdhttp.NewContext,
	"revokdhttp.OnError": revokdhttp.OnError, "revokdhttp.Protect": revokdhttp.Protect,
	"revokdhttp.RefusalOf": revokdhttp.RefusalOf, "revokdhttp.Token": revokdhttp.Token,
	"revokdhttp.TokenFrom": revokdhttp.TokenFrom, "revokdhttp.Transport": revokdhttp.Transport,
	"revokdhttp.LogoutHandler": revokdhttp.LogoutHandler, "revokdhttp.Optional": revokdhttp.Optional,

	"revokdjwt.New": revokdjwt.New,
}

// receivers has the types with exported methods.
var receivers = map[string]reflect.Type{
	"client.Client":           reflect.TypeFor[*client.Client](),
	"client.Refusal":          reflect.TypeFor[client.Refusal](),
	"client.Rows":             reflect.TypeFor[*client.Rows[string]](),
	"revokdauth.Verifier":     reflect.TypeFor[*revokdauth.Verifier](),
	"revokdgrpc.Interceptors": reflect.TypeFor[*revokdgrpc.Interceptors](),
	"revokdhttp.Config":       reflect.TypeFor[*revokdhttp.Config](),
	"revokdhttp.Refusal":      reflect.TypeFor[revokdhttp.Refusal](),
	"revokdjwt.Verifier":      reflect.TypeFor[*revokdjwt.Verifier](),
}

// No exported call breaks the client when it gets a nil, zero or panicking argument. It may fail, or panic in its
// caller, which net/http would survive. But the replica must go on receiving revocations, OnRevoked must fire, and
// Close must return. A panic in another goroutine ends the test binary.
func TestClientSurvivesBadArguments(t *testing.T) {
	t.Parallel()
	for _, name := range exportedCalls(t) {
		fn := reflect.ValueOf(functions[name])
		dot := strings.LastIndexByte(name, '.')
		if receiver, ok := receivers[name[:dot]]; ok {
			method, _ := receiver.MethodByName(name[dot+1:])
			fn = method.Func
		}
		if !fn.IsValid() {
			t.Errorf("%s is exported: add it to functions, or its type to receivers", name)
			continue
		}

		// Calls that take a Client are tried in both of its modes.
		modes := map[string]client.Mode{"full": client.Full}
		if slices.Contains(slices.Collect(fn.Type().Ins()), receivers["client.Client"]) {
			modes["filter"] = client.Filter
		}
		for modeName, mode := range modes {
			t.Run(name+"/"+modeName, func(t *testing.T) {
				t.Parallel()
				s := newService(t, mode)
				s.closes = name == "client.Client.Close"
				// Run twice, because OnRevoked works differently before and after the client's first revocation.
				for range 2 {
					wantRevocationSeen := s.watch(s.client)
					s.callAll(name, fn)
					wantRevocationSeen()
				}
			})
		}
	}
}

// exportedCalls returns the exported functions and methods in the source of package client and those below it.
func exportedCalls(t *testing.T) (names []string) {
	err := filepath.WalkDir("..", func(path string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.Name() == "internal" || d.Name() == "testdata":
			return fs.SkipDir
		case !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go"):
			return nil
		}

		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		for _, decl := range file.Decls {
			fn, ok := decl.(*ast.FuncDecl)
			switch {
			case !ok || !fn.Name.IsExported():
			case fn.Recv == nil:
				names = append(names, file.Name.Name+"."+fn.Name.Name)
			case ast.IsExported(typeName(fn.Recv.List[0].Type)):
				names = append(names, file.Name.Name+"."+typeName(fn.Recv.List[0].Type)+"."+fn.Name.Name)
			}
		}
		return nil
	})
	if err != nil || len(names) < len(functions)+len(receivers) {
		t.Fatalf("found %d exported calls, %v; want at least %d, nil", len(names), err, len(functions)+len(receivers))
	}
	return names
}

// typeName returns the name of a receiver type, without a star or type parameters.
func typeName(receiver ast.Expr) string {
	for node := range ast.Preorder(receiver) {
		if id, ok := node.(*ast.Ident); ok {
			return id.Name
		}
	}
	return ""
}

const nodeSecret = "0123456789abcdef0123456789abcdef"

// startNode returns the address of a node that verifies the tokens of the issuer "i" with nodeSecret, whose id is "k".
func startNode(t *testing.T) string {
	key := revocation.Key{1, 2, 3}
	n := must(node.New(node.Config{Name: "n1", Key: key, Durability: node.DurabilityMemory}))
	keys := fmt.Appendf(nil, `{"keys":[{"kty":"oct","kid":"k","alg":"HS256","k":%q}]}`,
		base64.RawURLEncoding.EncodeToString([]byte(nodeSecret)))
	issuer := revokdtoken.Issuer{Name: "i", Algorithms: []string{"HS256"}, KeysJSON: keys}
	verifier := must(revokdtoken.NewVerifier(revokdtoken.Config{Issuers: []revokdtoken.Issuer{issuer}}))
	cfg := edge.Config{Node: n, Verifier: verifier, AnyIssuer: true}
	cfg.Identity = func() *revokdv1.IdentityResponse { return &revokdv1.IdentityResponse{FingerprintKey: key[:]} }
	api, listener, ended := must(edge.New(cfg)), must(net.Listen("tcp", "127.0.0.1:0")), make(chan error, 2)

	go func() { ended <- n.Run(t.Context()) }()
	go func() { ended <- api.Serve(t.Context(), listener) }()
	t.Cleanup(func() {
		if err := errors.Join(<-ended, <-ended, n.Close()); err != nil {
			t.Errorf("running the node: %v", err)
		}
	})
	return listener.Addr().String()
}

// service is an application with its own node and client. It supplies the arguments for the calls under test.
type service struct {
	*testing.T
	config client.Config
	client *client.Client
	keys   *httptest.Server // serves a key set
	closes bool             // the call under test closes its client, so it gets one of its own
}

func newService(t *testing.T, mode client.Mode) *service {
	s := &service{T: t, config: client.Config{
		Addrs: []string{startNode(t)}, Mode: mode, AskTimeout: hangTimeout, Slog: slog.New(slog.DiscardHandler),
	}}
	s.config.Store.Heap, s.config.Store.Shards = true, 1
	s.keys = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintf(w, `{"keys":[{"kty":"OKP","crv":"Ed25519","kid":"k","x":%q}]}`,
			base64.RawURLEncoding.EncodeToString([]byte(nodeSecret)))
	}))
	t.Cleanup(s.keys.Close)
	s.client = s.open()
	return s
}

// open returns a new client that is ready, and closes it when the test ends.
func (s *service) open() *client.Client {
	c := must(client.Open(s.Context(), s.config))
	s.Cleanup(func() { s.runWithTimeout("Close", func() { _ = c.Close() }) })
	return must(c, c.Ready(s.Context()))
}

// must returns v, and panics if err is not nil.
func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// hangTimeout is how long a call may take. It is so long that only a deadlock exceeds it.
const hangTimeout = time.Minute

// runWithTimeout runs f, and fails the test if f has not returned after hangTimeout.
func (s *service) runWithTimeout(what string, f func()) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		f()
	}()
	select {
	case <-done:
	case <-time.After(hangTimeout):
		s.Errorf("%s hangs, want it to return within %s", what, hangTimeout)
	}
}

// token returns a token of a new user.
func (s *service) token() (string, *revocation.Claims) {
	t := jwt.NewWithClaims(jwt.SigningMethodHS256, jwt.MapClaims{
		"iss": "i", "sub": rand.Text(), "sid": rand.Text(), "jti": rand.Text(),
		"iat": time.Now().Unix() - 10, "exp": time.Now().Unix() + 600,
	})
	t.Header["kid"] = "k"
	raw := must(t.SignedString([]byte(nodeSecret)))
	return raw, must(revokdtoken.ParseUnverified(raw))
}

// watch registers a token with c. The function that it returns revokes that token, and expects c to notice.
func (s *service) watch(c *client.Client) (wantRevocationSeen func()) {
	raw, claims := s.token()
	fired := make(chan revocation.Verdict, 2)
	register := func() { c.OnRevoked(claims, func(v revocation.Verdict) { fired <- v }) }
	s.runWithTimeout("OnRevoked", register)

	return func() {
		s.runWithTimeout("the replica", func() {
			register()
			if err := errors.Join(c.Ready(s.Context()), c.AllowNow(s.Context(), claims)); err != nil {
				s.Errorf("Ready and AllowNow(a good token) = %v, want nil", err)
			}
			if _, err := c.RevokeToken(s.Context(), raw); err != nil {
				s.Errorf("RevokeToken = %v, want nil", err)
			}
			if err := c.Allow(claims); !errors.Is(err, client.ErrRevoked) {
				s.Errorf("Allow(a revoked token) = %v, want ErrRevoked", err)
			}
			<-fired
			<-fired
		})
	}
}

// callAll calls fn with valid arguments, with only zero values, and with each bad form of each single argument. The
// calls are concurrent, because a logout waits for the next second.
func (s *service) callAll(name string, fn reflect.Value) {
	var calls sync.WaitGroup
	defer calls.Wait()
	start := func(what string, args []reflect.Value, valid bool) {
		calls.Go(func() { s.runWithTimeout(what, func() { s.call(what, fn, args, valid) }) })
	}

	start(name, s.arguments(fn.Type()), true)
	var zeros []reflect.Value
	for i, arg := range s.arguments(fn.Type()) {
		zeros = append(zeros, reflect.Zero(arg.Type()))
		for how, bad := range badForms(arg) {
			args := s.arguments(fn.Type())
			args[i] = bad
			start(fmt.Sprintf("%s with argument %d %s", name, i, how), args, false)
		}
	}
	start(name+" with zero values", zeros, false)
}

// call calls fn and uses its results, because a constructor or an option only stores its arguments.
func (s *service) call(what string, fn reflect.Value, args []reflect.Value, valid bool) {
	defer func() {
		if p := recover(); p != nil && valid {
			s.Errorf("%s panics with %v, want no panic for valid arguments", what, p)
		}
	}()
	for _, arg := range args {
		if c, ok := arg.Interface().(*client.Client); ok && c != s.client {
			defer c.Close() // a zero Client too may have been given a goroutine
		}
	}

	call := fn.Call
	if fn.Type().IsVariadic() {
		call = fn.CallSlice
	}
	results := call(args)

	// A callback runs only when its token is revoked.
	for _, arg := range args {
		if claims, ok := arg.Interface().(*revocation.Claims); ok && claims != nil {
			if jti, ok := claims.Lookup("jti").AsString(); ok {
				must(s.client.Revoke(s.Context(), client.Match{"iss": "i", "jti": jti}))
			}
		}
	}

	for _, result := range results {
		s.use(what, result, valid)
	}
}

// use does with a result what an application would. With the result of a valid call it also tries bad arguments.
func (s *service) use(what string, result reflect.Value, valid bool) {
	var calls []reflect.Value
	switch v := result.Interface().(type) {
	case *client.Client:
		if v != nil {
			defer v.Close()
			s.watch(v)()
		}
	case client.Option:
		raw, _ := s.token()
		_, _ = s.client.Revoke(s.Context(), client.Match{}, v) // asks for a confirmation, and gets none
		_, _ = s.client.Rotate(s.Context(), raw, v)
		_, _ = s.client.Logout(s.Context(), raw, v)
	case revokdhttp.Option:
		calls = append(calls, reflect.ValueOf(must(revokdhttp.Protect(s.client, s.auth(), v))))
	case func(): // stop is not called at once, so that the registration lives to see revocations
		s.Cleanup(func() { s.runWithTimeout(what+": stop", v) })
	case http.Handler:
		calls = append(calls, reflect.ValueOf(v.ServeHTTP))
	case http.RoundTripper:
		calls = append(calls, reflect.ValueOf(v.RoundTrip))
	case *http.Response:
		if v != nil {
			_ = v.Body.Close()
		}
	default:
		if result.Kind() == reflect.Func {
			calls = append(calls, result)
		} else if slices.Contains(slices.Collect(maps.Values(receivers)), result.Type()) {
			for i := range result.NumMethod() {
				calls = append(calls, result.Method(i))
			}
		}
	}

	for _, fn := range calls {
		if valid {
			s.callAll(what+": its result", fn)
		} else {
			s.call(what, fn, s.arguments(fn.Type()), false)
		}
	}
}

// badForms yields the nil, zero and panicking forms of a valid value, and of each of its fields.
func badForms(valid reflect.Value) iter.Seq2[string, reflect.Value] {
	t := valid.Type()
	forms := map[string]reflect.Value{"zero": reflect.Zero(t)}

	switch t.Kind() {
	case reflect.Pointer:
		forms["pointing to zero"] = reflect.New(t.Elem())
		if !valid.IsNil() && t.Elem().Kind() == reflect.Struct {
			for how, bad := range badForms(valid.Elem()) {
				forms["pointing to "+how] = reflect.New(t.Elem())
				forms["pointing to "+how].Elem().Set(bad)
			}
		}
	case reflect.Interface:
		if !valid.IsNil() {
			forms["typed nil"] = reflect.Zero(valid.Elem().Type())
		}
		if ctx, ok := valid.Interface().(context.Context); ok {
			ended, cancel := context.WithCancel(ctx)
			cancel()
			forms["ended"], forms["empty"] = reflect.ValueOf(ended), reflect.ValueOf(context.Background())
		}
	case reflect.Slice:
		forms["with a zero element"] = reflect.MakeSlice(t, 1, 1)
	case reflect.Map:
		m := reflect.MakeMap(t)
		m.SetMapIndex(reflect.Zero(t.Key()), reflect.Zero(t.Elem()))
		forms["with a zero element"] = m
	case reflect.Func:
		forms["returning zero"] = stub(t)
		forms["panicking"] = reflect.MakeFunc(t, func([]reflect.Value) []reflect.Value { panic("a callback's bug") })
	case reflect.Struct:
		for i := range t.NumField() {
			if !t.Field(i).IsExported() {
				continue
			}
			for how, bad := range badForms(valid.Field(i)) {
				changed := reflect.New(t).Elem()
				changed.Set(valid)
				changed.Field(i).Set(bad)
				forms[t.Field(i).Name+" "+how] = changed
			}
		}
	}
	return maps.All(forms)
}

// stub returns a function that returns zero values.
func stub(t reflect.Type) reflect.Value {
	return reflect.MakeFunc(t, func([]reflect.Value) (results []reflect.Value) {
		for out := range t.Outs() {
			results = append(results, reflect.Zero(out))
		}
		return results
	})
}

// auth returns a configuration that verifies the node's tokens.
func (s *service) auth() revokdauth.Config {
	return revokdauth.Config{Secret: []byte(nodeSecret), KeyID: "k"}
}

// arguments returns valid arguments for a function, with a token of their own.
func (s *service) arguments(fn reflect.Type) (args []reflect.Value) {
	c := s.client
	if s.closes {
		c = s.open()
	}
	raw, claims := s.token()
	ctx := metadata.NewIncomingContext(s.Context(), metadata.Pairs("authorization", "Bearer "+raw))
	ctx = must(revokdauth.Check(ctx, c, raw))
	if fn == reflect.TypeOf(client.Open) { // with a Config that reaches no node, it waits as long as ctx lets it
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, time.Second)
		s.Cleanup(cancel)
	}
	request := must(http.NewRequestWithContext(ctx, http.MethodGet, s.keys.URL, nil))
	request.Header.Set("Authorization", "Bearer "+raw)

	match := client.Match{"iss": "i", "sub": rand.Text()}
	rows := client.RowsConfig[string]{Load: func(context.Context, string) (string, client.Match, error) {
		return "row", match, nil
	}}
	forHTTP := revokdhttp.Config{
		Allow: c.Allow, Claims: func(*http.Request) (*revocation.Claims, error) { return claims, nil },
	}
	forGRPC := revokdgrpc.Config{
		Allow: c.Allow, OnRevoked: c.OnRevoked,
		Claims: func(context.Context) (*revocation.Claims, error) { return claims, nil },
	}
	forJWT := revokdjwt.Config{
		Allow: c.Allow, Algorithms: []string{"HS256"}, Issuer: "i",
		Keys: func(*jwt.Token) (any, error) { return []byte(nodeSecret), nil },
	}
	auth := s.auth()
	// A key set starts goroutines of its own, so it is tried too. The run in Filter mode merely serves as a second run.
	if s.config.Mode == client.Filter {
		auth = revokdauth.Config{JWKSURL: s.keys.URL, Issuer: "i", AnyAudience: true, HTTPClient: s.keys.Client()}
	}
	config := s.config
	config.Dial = new(net.Dialer).DialContext

	values := []any{
		c, config, raw, claims,
		[]*revocation.Claims{claims},
		request, match, client.User(rand.Text()), time.Second,
		time.Now(), slices.Values([]client.Item{{Token: raw}, {}}),
		client.Refusal{Index: 1},
		revocation.Verdict{Status: revocation.Revoked},
		revokdhttp.RefusalOf(client.ErrRevoked),
		auth, rows, forHTTP, &forHTTP, forGRPC, forJWT, &grpc.UnaryServerInfo{}, &grpc.StreamServerInfo{},
		must(client.NewRows(c, rows)), must(revokdjwt.New(forJWT)),
	}
	interfaces := map[reflect.Type]any{
		reflect.TypeFor[context.Context]():     ctx,
		reflect.TypeFor[any]():                 new(map[string]any),
		reflect.TypeFor[error]():               client.ErrRevoked,
		reflect.TypeFor[http.Handler]():        http.NotFoundHandler(),
		reflect.TypeFor[http.ResponseWriter](): httptest.NewRecorder(),
		reflect.TypeFor[http.RoundTripper]():   s.keys.Client().Transport,
		reflect.TypeFor[grpc.ServerStream]():   &serverStream{ctx: ctx},
	}

	for t := range fn.Ins() {
		arg := reflect.New(t).Elem() // zero is valid for numbers, options and the like
		switch i := slices.IndexFunc(values, func(v any) bool { return reflect.TypeOf(v) == t }); {
		case i >= 0:
			arg.Set(reflect.ValueOf(values[i]))
		case interfaces[t] != nil:
			arg.Set(reflect.ValueOf(interfaces[t]))
		case t == receivers["revokdauth.Verifier"]: // too slow to make for every call
			arg.Set(reflect.ValueOf(must(revokdauth.New(c, s.auth()))))
		case t == receivers["revokdgrpc.Interceptors"]:
			arg.Set(reflect.ValueOf(must(revokdgrpc.Protect(c, s.auth()))))
		case t.Kind() == reflect.Func:
			arg.Set(stub(t))
		}
		args = append(args, arg)
	}
	return args
}

// serverStream is a stream that has only a context. Its other methods panic.
type serverStream struct {
	grpc.ServerStream
	ctx context.Context
}

func (s *serverStream) Context() context.Context { return s.ctx }
