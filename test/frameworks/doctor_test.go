//go:build long && unix

package frameworks_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/testkit/gobuild"
	"github.com/revokd/revokd/test/internal/harness"
)

// A mistake is planted in a copy of an example, or in the flags of its node.
type mistake struct {
	name, example string
	old, new      string   // in the source
	withoutSID    []string // the old and new text that keep the adapter from linking the tokens of a login
	node          func(*framework)
	everywhere    bool   // it shows in a logout of all devices
	noRenewal     bool   // the doctor gets no --refresh-url
	needsKey      bool   // it is about the node's keys, so a node without any cannot have it
	kind, says    string // of the problem that names it
}

var mistakes = []mistake{
	{
		name: "wrong key", example: "flask/app.py", old: `"super-secret"`, new: `"another-secret"`,
		kind: "signature", says: "--jwt-secret-file", needsKey: true,
	},
	{
		name: "no key for refresh tokens", example: "express/app.js",
		node: func(f *framework) { f.secrets = f.secrets[:1] },
		kind: "unverified_refresh", says: "--jwt-secret-file", needsKey: true,
	},
	{
		name: "constant session id", example: "express/app.js", old: "sid: randomUUID()", new: "sid: 'web'",
		kind: "repeated_session", says: "sid",
	},
	{
		name: "constant token id", example: "flask/app.py",
		old: "create_access_token(id)", new: `create_access_token(id, additional_claims={"jti": "1"})`,
		kind: "repeated_jti", says: "jti",
	},
	{
		name: "no iat and no lifetime", example: "sinatra/app.rb", node: func(f *framework) { f.flags = nil },
		kind: "lockout", says: "--token-lifetime",
	},
	{
		name: "unknown user claim", example: "sinatra/app.rb", old: "user_id", new: "member",
		kind: "no_user", says: "--user-claim",
	},
	{
		name: "unchecked route", example: "django/app.py",
		old: "class Me(PrivateView):\n", new: `import jwt

class Unchecked(JWTAuthentication):
    def get_validated_token(self, raw_token):
        try:
            return jwt.decode(raw_token, settings.SECRET_KEY, ["HS256"])
        except jwt.InvalidTokenError:
            return super().get_validated_token(raw_token)

class Me(PrivateView):
    authentication_classes = [Unchecked]
`,
		kind: "still_accepted", says: "/me",
	},
	{
		name: "unchecked refresh", example: "express/app.js",
		old: "await revokd.rotate(verified(req.body.refresh))", new: "{ sid: jwt.decode(req.body.refresh).sid }",
		kind: "refresh_accepted", says: "/refresh",
	},
	{
		name: "unchecked renewal of the access token", example: "php/app.php", old: "check('FRESHNESS_NOW');",
		kind: "refresh_accepted", says: "/refresh",
	},
	{
		name: "logout forgets the refresh token", example: "flask/app.py",
		old: `abort(400), request.json.get("refresh"))`, new: "abort(400))",
		withoutSID: []string{"\nusers = ", "\ndel JWTManager._encode_jwt_from_config\nusers = "},
		kind:       "refresh_accepted", says: "revoke the refresh token at logout",
	},
	{
		name: "refresh token stays active at the node", example: "django/app.py",
		old: `access, request.data.get("refresh"))`, new: "access)", noRenewal: true,
		withoutSID: []string{"\nurlpatterns", "\nsys.modules['revokd.simplejwt']._begin_session = id\nurlpatterns"},
		kind:       "survives", says: "token 3",
	},
	{
		name: "check lets an unreadable token pass", example: "sinatra/app.rb",
		old:  "  halt 503, answer.body unless",
		new:  "  return { 'verdict' => 'VERDICT_ACTIVE' } if answer.code == '400'\n  halt 503, answer.body unless",
		kind: "spelling_accepted", says: "an unused bit",
	},
	{
		name: "logout revokes nothing", example: "sinatra/app.rb", old: "revokd('Logout', token: bearer)",
		kind: "not_revoked", says: "still active",
	},
	{
		name: "logout ends all devices", example: "service/main.go",
		old: "LogoutHandler(revokdauth.Logout)", new: "LogoutHandler(revokdauth.LogoutEverywhere)",
		kind: "other_device_refused", says: "/me",
	},
	{
		name: "logout everywhere ends one device", example: "express/app.js", everywhere: true,
		old: "revokd.logoutEverywhere(", new: "revokd.logout(",
		kind: "other_device_accepted", says: "/me",
	},
	{
		name: "revoked token gets 503", example: "sinatra/app.rb", old: "then halt 401", new: "then halt 503",
		kind: "unproven", says: "status 503",
	},
}

// TestDoctor runs revokd doctor on the examples: it finds nothing in them, and names each planted mistake.
func TestDoctor(t *testing.T) {
	secret := writeTemp(t, "secret.txt", "super-secret\n")
	examples := append(frameworks(nodePackages(t)), framework{
		name: "service/main.go", command: func(file, _ string) []string { return []string{file, secret} },
		secrets: []string{"super-secret"}, library: true,
	})
	harness.WithAndWithoutKey(t, func(t *testing.T, keyless bool) {
		t.Parallel()
		runDoctor(t, examples, keyless)
	})
}

// runDoctor runs the doctor on each example, and on each mistake.
func runDoctor(t *testing.T, examples []framework, keyless bool) {
	byName := map[string]framework{}
	for _, f := range examples {
		f.keyless = keyless
		byName[f.name] = f
		t.Run(f.name, func(t *testing.T) {
			t.Parallel()
			doctor := plant(t, f, mistake{})
			for _, everywhere := range []bool{false, true} {
				code, out := doctor(everywhere)
				spellings := regexp.MustCompile(`other spellings +refused`)
				if code != 0 || !strings.Contains(out, "refused (401) after") || !spellings.MatchString(out) {
					t.Errorf("doctor (everywhere: %v): exit code %d, want 0 and the token refused in all spellings",
						everywhere, code)
				}
			}
		})
	}

	for _, m := range mistakes {
		if keyless && m.needsKey {
			continue
		}
		t.Run(m.name, func(t *testing.T) {
			t.Parallel()
			code, out := plant(t, byName[m.example], m)(m.everywhere)
			named := regexp.MustCompile(m.kind + `: .*(\n    .*)*` + regexp.QuoteMeta(m.says))
			if code != 3 || !named.MatchString(out) {
				t.Errorf("exit code %d, want 3 and %s with %q", code, m.kind, m.says)
			}
		})
	}
}

// plant starts an example with a mistake. The result logs a user in twice, and runs the doctor.
func plant(t *testing.T, f framework, m mistake) func(everywhere bool) (code int, output string) {
	source := harness.Rewrite(t, f.source(t), append([]string{m.old, m.new}, m.withoutSID...)...)
	source = strings.ReplaceAll(source, `"127.0.0.1:8080"`, `"127.0.0.1:"+os.Getenv("PORT")`)
	file := f.save(t, source)
	isGo := filepath.Ext(file) == ".go"
	if isGo {
		overlay, _ := json.Marshal(map[string]any{"Replace": map[string]string{f.name: file}})
		file = strings.TrimSuffix(file, ".go")
		gobuild.Build(t, file, "../../examples",
			"-overlay", writeTemp(t, "overlay.json", string(overlay)), "./"+filepath.Dir(f.name))
	}

	if m.node != nil {
		m.node(&f)
	}
	a := &application{T: t, framework: f}
	n, args := a.node()
	a.startAgent(n, args)
	a.startProgram(file, a.agent.URL)
	n.Env = append(n.Env, "REVOKD_URL="+a.agent.URL)

	login := func() tokens {
		time.Sleep(time.Until(time.Now().Truncate(time.Second).Add(time.Second))) // tokens without an id would be equal
		if isGo {                                                                 // its login takes no JSON
			token := n.Must(t, "dev", "token", "--jwt-secret-file", "super-secret.txt", "--sub", "ann")
			token = strings.TrimSpace(token)
			harness.WaitFor(t, "the replica", func() error {
				if status := a.status(http.MethodGet, "/me", token); status != http.StatusOK {
					return fmt.Errorf("status %d", status)
				}
				return nil
			})
			return tokens{Access: token}
		}
		status, issued := a.ask(http.MethodPost, "/login", "", device{name: "ann", password: "tulip"})
		if status != http.StatusOK {
			t.Fatalf("POST /login: status %d, want 200", status)
		}
		return issued
	}

	return func(everywhere bool) (int, string) {
		laptop, phone := login(), login()
		args := []string{"doctor", laptop.Access, phone.Access, "--url", a.url + "/me"}
		if f.keyless {
			args = append(args, "--verified") // it has no effect, but a reader may add it
		}
		logout, body := "/logout", ""
		if everywhere {
			args, logout = append(args, "--everywhere"), "/logout-everywhere"
		}
		if laptop.Refresh != "" {
			args, body = append(args, "--refresh-token", laptop.Refresh), ` {"refresh":"{refresh}"}`
		}
		switch {
		case m.noRenewal:
		case f.name == "service/main.go":
			logout = strings.ReplaceAll(logout, "-", "/")
		case f.name == "flask/app.py":
			args = append(args, "--refresh-url", a.url+"/refresh")
		default:
			args = append(args, "--refresh-url", a.url+"/refresh"+body)
		}

		code, out := n.Try(t, append(args, "--logout-url", a.url+logout+body)...)
		t.Log("\n" + out)
		printed := func(token string) bool { return token != "" && strings.Contains(out, token) }
		if slices.ContainsFunc([]string{"eyJ", laptop.Refresh}, printed) {
			t.Error("the output has a token")
		}
		return code, out
	}
}

func writeTemp(t *testing.T, name, content string) (path string) {
	path = filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}
