package edge_test

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"github.com/revokd/revokd/client"
	"github.com/revokd/revokd/internal/front/oauth"
	"github.com/revokd/revokd/internal/shared/memnet"
	"github.com/revokd/revokd/internal/testkit/apitest"
	"github.com/revokd/revokd/internal/token"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// The users, devices and kinds of token of an [application].
const (
	ann, bob, cyd                        = "ann", "bob", "cyd"
	phone, laptop, nextLogin             = "phone", "laptop", "next login"
	accessToken, refreshToken, sameLogin = "access token", "refresh token", "second access token"

	accessLifetime, refreshLifetime = 15 * time.Minute, 12 * time.Hour
)

// heldToken is a token that a user has on a device.
type heldToken struct{ user, device, kind, raw string }

func (t heldToken) String() string { return fmt.Sprintf("%s of %s's %s", t.kind, t.user, t.device) }

// application issues tokens of one shape, and has a node that checks them.
type application struct {
	*apitest.Fixture
	network *memnet.Network
	shape   *tokenShape
	keyless bool

	tokens []heldToken
	logins int
	vars   map[string]string // the variables of a [writeVerb]
}

// startApplication starts a node in the bubble of t, and logs three users in on two devices each. The node has seen all
// their tokens. The last login is one of Ann's, and has only just happened.
func startApplication(t *testing.T, shape *tokenShape, keyless bool) *application {
	time.Sleep(time.Until(apitest.Noon)) // a Go client reads the clock of the bubble
	a := &application{network: memnet.New(), shape: shape, keyless: keyless}
	a.vars = map[string]string{"keyless": fmt.Sprint(keyless)}
	a.Fixture = apitest.Start(t, func(c *apitest.Setup) {
		c.Listener, c.API.Dev, c.Tokens.Together = a.network, nil, keyless
		c.Node.Store.MaxItems, c.API.Process = 1000, nil // these would take most of the time
		c.API.Identity = func() *revokdv1.IdentityResponse {
			return &revokdv1.IdentityResponse{FingerprintKey: c.Node.Key[:]}
		}
		c.Issuer = func(i *token.Issuer) {
			*i = shape.settings
			i.NoKeys = keyless
			if !keyless {
				i.Name, i.Secret = apitest.AppIssuer, []byte(apitest.AppSecret)
			}
		}
	})
	a.URL, a.HTTP.Transport = "http://localhost", &http.Transport{DialContext: a.network.Dial}

	devices := []string{phone, laptop}
	if shape.justNow {
		devices = []string{laptop, phone}
	}
	for _, user := range []string{bob, cyd, ann} {
		for _, device := range devices {
			a.pass(7 * time.Second)
			for _, verdict := range a.check(a.logIn(user, device)) {
				if verdict != "active" {
					t.Fatalf("a new token of %s's %s is %s, want active", user, device, verdict)
				}
			}
		}
	}
	a.Advance(100 * time.Millisecond)
	return a
}

// pass moves the node's clock, and lets the node tick, so that it samples the next tokens.
func (a *application) pass(d time.Duration) {
	a.Advance(d)
	time.Sleep(300 * time.Millisecond)
}

// logIn issues the tokens of a login, and returns them.
func (a *application) logIn(user, device string) []heldToken {
	a.logins++
	name := apitest.Canary + "-" + user
	vars := map[string]string{
		"name": name, "number": fmt.Sprint(4000 + int(user[0])), "gen": "0",
		"sid": randomID(name, device), "row": fmt.Sprint(700 + a.logins), "serial": fmt.Sprint(900 + a.logins),
	}
	if a.shape.rotates && device != nextLogin {
		first := a.sign(a.shape.refresh, refreshLifetime, vars, "first")
		r := a.Post("Rotate", fmt.Sprintf(`{"token":%q,"verified":%t}`, first, a.keyless))
		vars["gen"] = r.Field("next.gen")
		if r.Field("outcome") != "ROTATION_ROTATED" {
			a.Fatalf("Rotate = %+v, want rotated", r)
		}
	}

	before := len(a.tokens)
	issue := func(kind, claims string, lifetime time.Duration) string {
		raw := a.sign(claims, lifetime, vars, kind)
		a.tokens = append(a.tokens, heldToken{user, device, kind, raw})
		return raw
	}
	claims := a.shape.access
	if device == laptop {
		claims += a.shape.laptop
	}
	access, refresh := issue(accessToken, claims, accessLifetime), ""
	if a.shape.refresh != "" {
		refresh = issue(refreshToken, a.shape.refresh, refreshLifetime)
	} else if a.shape.sid() != "" {
		// Only a token that no call is given tells the end of a session from that of a token.
		issue(sameLogin, claims+`,"scope":"upload"`, accessLifetime)
	}

	if user == ann && device == phone {
		a.vars["access"], a.vars["refresh"] = access, refresh
		a.vars["id"], a.vars["sid"] = expand(cmp.Or(a.shape.id, "$name"), vars), expand(a.shape.sid(), vars)
	}
	return a.tokens[before:]
}

// sid returns the variable that is the session id of the access tokens, or "".
func (s *tokenShape) sid() string {
	for _, v := range []string{"$sid", "$row"} {
		if strings.Contains(s.access, v) {
			return v
		}
	}
	return ""
}

// sign returns a token with these claims. To the variables of the login it adds $jti, which differs with kind, and the
// time in seconds: rounded down as $now, to the nearest as $rounded, and from a clock that is 3 s fast as $fast.
func (a *application) sign(claims string, lifetime time.Duration, vars map[string]string, kind string) string {
	now := a.Clock.Now()
	vars["jti"] = randomID(vars["sid"], kind)
	vars["now"], vars["rounded"] = fmt.Sprint(now.Unix()), fmt.Sprint(now.Round(time.Second).Unix())
	vars["fast"] = fmt.Sprint(now.Unix() + 3)
	payload := fmt.Sprintf(`{"iss":%q,"exp":%d,%s}`, apitest.AppIssuer, now.Add(lifetime).Unix(), expand(claims, vars))

	encode := base64.RawURLEncoding.EncodeToString
	text := encode([]byte(`{"alg":"HS256"}`)) + "." + encode([]byte(payload))
	signature, err := jwt.SigningMethodHS256.Sign(text, []byte(apitest.AppSecret))
	if err != nil {
		a.Fatal(err)
	}
	return text + "." + encode(signature)
}

// randomID returns an id that looks random, and is the same in every run.
func randomID(owner, what string) string {
	return fmt.Sprintf("%.16x", sha256.Sum256([]byte(owner+" "+what)))
}

func expand(text string, vars map[string]string) string {
	return os.Expand(text, func(name string) string { return vars[name] })
}

// check returns the verdict of each token, such as "active".
func (a *application) check(tokens []heldToken) (verdicts []string) {
	var items []string
	for _, t := range tokens {
		items = append(items, fmt.Sprintf(`{"token":%q,"verified":%t}`, t.raw, a.keyless))
	}
	r := a.Post("CheckBatch", `{"items":[`+strings.Join(items, ",")+`]}`)
	res, _ := r.Message.(*revokdv1.CheckBatchResponse)
	if len(res.GetResults()) != len(tokens) {
		a.Fatalf("CheckBatch = %+v, want %d results", r, len(tokens))
	}
	for _, result := range res.GetResults() {
		verdict := result.GetResponse().GetVerdict().String()
		verdicts = append(verdicts, strings.ToLower(strings.TrimPrefix(verdict, "VERDICT_")))
	}
	return verdicts
}

// writeProtocol makes the call of a verb. Its error is what the caller would take for a failure.
type writeProtocol struct {
	name string
	form func(*writeVerb) string // empty if the protocol lacks the verb
	call func(*application, *writeVerb) error

	needsKey bool // the caller cannot say that it has verified a token
}

var writeProtocols = []writeProtocol{{
	"API", func(v *writeVerb) string { return v.api },
	func(a *application, v *writeVerb) error { return a.callAPI(v.api) }, false,
}, {
	"Redis", func(v *writeVerb) string { return v.redis },
	func(a *application, v *writeVerb) error { return a.callRedis("REVOKD.REVOKE " + v.redis) }, true,
}, {
	"Redis key", func(v *writeVerb) string { return v.redisKey },
	func(a *application, v *writeVerb) error { return a.callRedis("SET " + v.redisKey) }, true,
}, {
	"OAuth", func(v *writeVerb) string { return v.oauth }, (*application).callOAuth, true,
}, {
	"Go", func(v *writeVerb) string {
		if v.client == nil {
			return ""
		}
		return v.api // which has the same variables
	}, (*application).callGo, false,
}}

func (p *writeProtocol) nameIf(keyless bool) string {
	if keyless {
		return p.name + " without key"
	}
	return p.name
}

// has reports whether the protocol has the verb, and the shape all that it takes.
func (p *writeProtocol) has(v *writeVerb, s *tokenShape) bool {
	form := p.form(v)
	return form != "" && (s.refresh != "" || !strings.Contains(form, "$refresh")) &&
		(s.sid() != "" || !strings.Contains(form, "$sid"))
}

// passesToken reports whether the call of the verb has a token, and not only ids.
func (p *writeProtocol) passesToken(v *writeVerb) bool {
	return strings.Contains(p.form(v), "$access") || strings.Contains(p.form(v), "$refresh")
}

// callAPI takes the name of a method, and after a space the members of its request.
func (a *application) callAPI(call string) error {
	method, members, _ := strings.Cut(call, " ")
	if r := a.Post(method, "{"+expand(members, a.vars)+"}"); r.Code != "ok" {
		return fmt.Errorf("%s (%s)", r.Detail.GetKind(), r.Text)
	}
	return nil
}

func (a *application) callRedis(command string) error {
	network := memnet.New()
	ctx, cancel := context.WithCancel(a.Context())
	served := make(chan error, 1)
	go func() { served <- a.Server.Redis.Serve(ctx, network) }()
	defer func() {
		cancel()
		if err := <-served; err != nil {
			a.Errorf("Serve of the Redis port = %v, want nil", err)
		}
	}()

	conn, err := network.Dial(ctx, "tcp", "localhost:7952")
	if err != nil {
		a.Fatal(err)
	}
	defer conn.Close()
	a.vars["soon"] = fmt.Sprint(a.Clock.Now().Unix() + 2) // as the guide says
	reply := apitest.NewRedisConn(a, conn).Do(strings.Fields(expand(command, a.vars))...)
	if reply != "+OK" && !strings.HasPrefix(reply, `["outcome"`) {
		return errors.New(reply)
	}
	return nil
}

func (a *application) callOAuth(v *writeVerb) error {
	res, body := a.Send(http.MethodPost, oauth.RevokePath, apitest.FormType, expand(v.oauth, a.vars))
	if res.StatusCode != http.StatusOK {
		return fmt.Errorf("%s %s", res.Status, strings.TrimSpace(body))
	}
	return nil
}

// goCall is a Go client, with the arguments for a call for Ann.
type goCall struct {
	*client.Client
	ctx               context.Context
	access            string
	who               client.Who
	refresh, verified client.Option
}

func (a *application) callGo(v *writeVerb) error {
	ctx, cancel := context.WithTimeout(a.Context(), 10*time.Second)
	defer cancel()
	c, err := client.Open(ctx, client.Config{
		URL: "http://127.0.0.1:7950", Dial: a.network.Dial, Slog: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		a.Fatal(err)
	}
	defer c.Close()

	verified := client.Verified()
	if a.keyless {
		verified = client.Verified(a.vars["access"], a.vars["refresh"])
	}
	_, err = v.client(goCall{
		c, ctx, a.vars["access"], client.User(a.vars["id"]), client.RefreshToken(a.vars["refresh"]), verified,
	})
	return err
}
