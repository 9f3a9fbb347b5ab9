package rpc_test

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"flag"
	"fmt"
	"net/http"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"github.com/revokd/revokd/internal/shared/keyless"
	"github.com/revokd/revokd/internal/shared/wire"
	"github.com/revokd/revokd/internal/testkit/apitest"
	"github.com/revokd/revokd/internal/token"
)

var updateDouble = flag.Bool("update", false, "write the vectors for the test doubles of the libraries anew")

const (
	doubleCases   = "testdata/double.txt"
	doubleVectors = "../../../libraries/conformance/double.json"
	doubleSecret  = "the secret of the vectors for doubles"
)

// The libraries for other languages include fake nodes (test doubles), which must answer like a real one.
// TestDoubleVectors runs the script doubleCases on a real node, and checks that the file doubleVectors, against which
// the doubles are tested, has the same answers. libraries/conformance/README.md describes its format.
func TestDoubleVectors(t *testing.T) {
	t.Parallel()
	text, err := os.ReadFile(doubleCases)
	if err != nil {
		t.Fatal(err)
	}

	cases := strings.Split(string(text), "\ncase ")[1:]
	recorded := make([]string, len(cases))
	t.Run("cases", func(t *testing.T) {
		for i, c := range cases {
			name, steps, _ := strings.Cut(c, "\n")
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				recorded[i] = recordCase(t, name, steps)
			})
		}
	})

	got := "[\n" + strings.Join(recorded, ",\n") + "\n]\n"
	if *updateDouble {
		if err := os.WriteFile(doubleVectors, []byte(got), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if want, err := os.ReadFile(doubleVectors); err != nil || got != string(want) {
		t.Errorf("%s differs from the node's answers (%v), want them equal: run this test with -update",
			doubleVectors, err)
	}
}

var tokenName = regexp.MustCompile(`\$\w+`)

// recordCase runs the steps of one case on a new node, and returns the requests and answers as JSON.
func recordCase(t *testing.T, name, lines string) string {
	var userClaim string
	if rest, ok := strings.CutPrefix(lines, "user_claim "); ok {
		userClaim, lines, _ = strings.Cut(rest, "\n")
	}
	lines, noIssuer := strings.CutPrefix(lines, "no_issuer\n")
	f := apitest.Start(t, apitest.SingleKey, func(c *apitest.Setup) {
		c.Issuer = func(i *token.Issuer) {
			*i = token.Issuer{NoKeys: noIssuer, UserClaim: userClaim, MaxTokenLifetime: 90 * 24 * time.Hour}
			if !noIssuer {
				i.Secret = []byte(doubleSecret)
			}
		}
	})
	f.Clock.Advance(499 * time.Millisecond) // a logout then waits only 1 ms for the next second

	tokens := map[string]string{}
	var steps []string
	record := func(line, method, request, ifKeyless string, want map[string]any) {
		if ifKeyless != "" {
			request += fmt.Sprintf(`,"if_keyless":%q`, ifKeyless)
		}
		steps = append(steps, fmt.Sprintf(`  {"line":%s,"now_ms":%d,"method":%q,"request":%s,"want":%s}`,
			marshal(t, line), f.Clock.Now().UnixMilli(), method, request, marshal(t, want)))
	}

	for line := range strings.Lines(lines) {
		line = strings.TrimSpace(line)
		switch word, rest, _ := strings.Cut(line, " "); word {
		case "", "#":
		case "token":
			name, claims, _ := strings.Cut(rest, " ")
			tokens["$"+name] = signAt(t, claims, f.Clock.Now())
		case "pass":
			d, err := time.ParseDuration(rest)
			if err != nil {
				t.Fatal(err)
			}
			f.Advance(d)
		case "check":
			request, verdicts := checkAll(f, tokens, strings.Fields(rest))
			record(line, "sync", request, "", map[string]any{"status": http.StatusOK, "verdicts": verdicts})
		default:
			rest, ifKeyless, _ := strings.Cut(rest, " if_keyless ")
			request := tokenName.ReplaceAllStringFunc(rest, func(name string) string { return `"` + tokens[name] + `"` })
			record(line, word, request, ifKeyless, callMethod(f, word, request, ifKeyless))
		}
	}

	head := fmt.Sprintf(`"name":%q,"user_claim":%q`, name, userClaim)
	if noIssuer {
		head += `,"no_issuer":true`
	}
	return fmt.Sprintf(` {%s,"steps":[`+"\n%s\n ]}", head, strings.Join(steps, ",\n"))
}

// signAt signs claims. Unless they have exp, the token is issued now and lives for an hour.
func signAt(t *testing.T, text string, now time.Time) string {
	var claims jwt.MapClaims
	decoder := json.NewDecoder(strings.NewReader(text))
	decoder.UseNumber()
	if err := decoder.Decode(&claims); err != nil {
		t.Fatal(err)
	}
	if claims["exp"] == nil {
		claims["iat"], claims["exp"] = now.Unix(), now.Unix()+3600
	}
	signed, err := jwt.NewWithClaims(jwt.SigningMethodHS256, claims).SignedString([]byte(doubleSecret))
	if err != nil {
		t.Fatal(err)
	}
	return signed
}

// checkAll asks /v1/sync about tokens, each given as name=verdict. A name that ends in ~ is sent as claims.
func checkAll(f *apitest.Fixture, tokens map[string]string, wants []string) (request string, verdicts []string) {
	var asked []map[string]string
	for _, want := range wants {
		name, verdict, _ := strings.Cut(want, "=")
		name, asClaims := strings.CutSuffix(name, "~")
		parts := strings.Split(tokens["$"+name], ".")
		question := map[string]string{"signed": parts[0] + "." + parts[1]}
		if asClaims {
			payload, _ := base64.RawURLEncoding.DecodeString(parts[1]) // signAt has encoded it
			question = map[string]string{"payload": string(payload)}
		}
		asked, verdicts = append(asked, question), append(verdicts, verdict)
	}

	request = marshal(f, map[string]any{"tokens": asked})
	_, body := f.Send(http.MethodPost, "/v1/sync", "application/json", request)
	var answer struct{ Answers []struct{ Verdict string } }
	if err := json.Unmarshal([]byte(body), &answer); err != nil || len(answer.Answers) != len(wants) {
		f.Fatalf("POST /v1/sync = %s (%v), want %d answers", body, err, len(wants))
	}
	for i, a := range answer.Answers {
		if a.Verdict != verdicts[i] {
			f.Errorf("POST /v1/sync for %v: verdict %d = %s, want %s", wants, i, a.Verdict, wants[i])
		}
	}
	return request, verdicts
}

// callMethod calls an API method, and returns its HTTP status and those response fields that the libraries use.
func callMethod(f *apitest.Fixture, method, request, ifKeyless string) map[string]any {
	res, body := f.Send(http.MethodPost, "/revokd.v1.RevocationService/"+method, "application/json", request,
		wire.HeaderVerifiedIfKeyless, ifKeyless)
	var answer map[string]any
	var refusal struct {
		Details []struct {
			Debug struct{ Kind, ValueKind string }
		}
	}
	if json.Unmarshal([]byte(body), &answer) != nil || json.Unmarshal([]byte(body), &refusal) != nil {
		f.Fatalf("%s = %s, want a JSON object", method, body)
	}
	want := map[string]any{"status": res.StatusCode}
	for _, member := range []string{"outcome", "verdict", "usableAfter", "next", "code"} {
		if answer[member] != nil {
			want[member] = answer[member]
		}
	}
	if len(refusal.Details) > 0 {
		want["kind"] = refusal.Details[0].Debug.Kind
		if refusal.Details[0].Debug.ValueKind == keyless.ValueKind {
			want["valueKind"] = keyless.ValueKind
		}
	}
	return want
}

func marshal(t testing.TB, v any) string {
	var b bytes.Buffer
	encoder := json.NewEncoder(&b)
	encoder.SetEscapeHTML(false)
	if err := encoder.Encode(v); err != nil {
		t.Fatal(err)
	}
	return strings.TrimSpace(b.String())
}
