//go:build long && unix

package frameworks_test

import (
	"path/filepath"
	"testing"

	"github.com/revokd/revokd/test/internal/harness"
)

// keylessEdits has what a reader must change in an example if the node has no key, as pairs of old and new text. These
// examples pass tokens in calls of their own, and leave it to the node to verify that of a logout. So the reader
// verifies it, also if it has expired, and marks it as verified. The other examples run as they are.
var keylessEdits = map[string][]string{
	"flask/app.py": {
		"jwt.revokd.logout(", "verify_and_log_out(",
		"# What revokd adds begins here.\n", `
from flask_jwt_extended import decode_token
from jwt import InvalidTokenError
from revokd import verified

def verify_and_log_out(header, refresh=None):
    tokens = [token for token in (header.removeprefix("Bearer "), refresh) if token is not None]
    try:
        for token in tokens:
            decode_token(token, allow_expired=True)
    except InvalidTokenError:
        abort(400)
    jwt.revokd.logout(*map(verified, tokens))
`,
	},
	"django/app.py": {
		"client().logout(access", "verify_and_log_out(request",
		"    USE_TZ=True,\n", `    USE_TZ=True,
    REST_FRAMEWORK={"DEFAULT_AUTHENTICATION_CLASSES": ["rest_framework_simplejwt.authentication.JWTAuthentication"]},
`,
		"# What revokd adds begins here.\n", `
from revokd.simplejwt import end_session

def verify_and_log_out(request, refresh=None):
    if not end_session(request, refresh):
        raise ValidationError("There is no valid token")
`,
	},
	"php/app.php": {
		"'token' => ", "'verified' => true, 'token' => ",
		"case 'POST /logout':\n", `case 'POST /logout':
            try {
                JWTAuth::parseToken()->refresh(); // verifies a token that may have expired
            } catch (JWTException) {
                answer(400, ['error' => 'there is no valid token']);
            }
`,
	},
	"sinatra/app.rb": {
		"token: bearer", "token: verified_bearer, verified: true",
		"# What revokd adds begins here.\n", `
def verified_bearer
  JWT.decode(bearer, SECRET, true, verify_expiration: false)
  bearer
rescue JWT::DecodeError
  halt 400, { error: 'no valid token' }.to_json
end
`,
	},
}

// source returns the text of the example.
func (f framework) source(t *testing.T) string {
	t.Helper()
	return harness.ReadFile(t, "../../examples/"+f.name)
}

// save writes a copy of the example with this source, and with the edits that its node requires. It returns the path.
func (f framework) save(t *testing.T, source string) string {
	t.Helper()
	if f.keyless {
		source = harness.Rewrite(t, source, keylessEdits[f.name]...)
	}
	return writeTemp(t, filepath.Base(f.name), source)
}

// file returns the path of the program: that of the example itself, unless it needs edits.
func (f framework) file(t *testing.T) string {
	t.Helper()
	if f.keyless && keylessEdits[f.name] != nil {
		return f.save(t, f.source(t))
	}

	path, err := filepath.Abs("../../examples/" + f.name)
	if err != nil {
		t.Fatal(err)
	}
	return path
}

// expectNoKey checks that the agent which was started last cannot verify the application's tokens.
func (a *application) expectNoKey(n *harness.Node) {
	a.Helper()
	token := harness.SignHS256(a.secrets[0], `{"sub":"ann"}`)
	code, out := n.Try(a.T, "check", token, "--addr", a.agent.URL)
	harness.ExpectNoKey(a.T, a.agent.URL, code, out)
}
