//go:build long

package composelab

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"github.com/revokd/revokd/internal/testkit/gobuild"
	"github.com/revokd/revokd/test/internal/harness"
)

// ApplicationStory follows "A single node" in docs/operations/compose.md. An application in another container can check
// and revoke tokens, but cannot read the node's keys. The revocations survive when the container is replaced.
func ApplicationStory(c *Project) {
	const secret = "a secret of an ordinary application"
	t := c.T
	page, err := os.ReadFile(filepath.Join("..", "..", "docs", "operations", "compose.md"))
	if err != nil {
		t.Fatal(err)
	}

	// Use the compose file of the page, with images that are built here.
	_, file, _ := strings.Cut(string(page), "## A single node")
	_, file, _ = strings.Cut(file, "```yaml\n")
	file, _, _ = strings.Cut(file, "```")
	file = strings.NewReplacer(
		"image: revokd\n", "image: "+c.ID+"\n    mem_limit: 256m\n    build: {context: ., target: prebuilt}\n",
		"image: your-application", "build: app",
	).Replace(file)
	verified := ""
	if c.Keyless {
		verified = `,"verified":true`
		file = harness.Rewrite(t, file,
			"--jwt-secret-file=/run/secrets/jwt", "--no-issuer",
			"    secrets: [jwt]\n", "",
			"secrets:\n  jwt: {file: ./jwt-secret.txt}\n", "")
	}

	app := filepath.Join(c.dir, "app")
	if err := os.Mkdir(app, 0o700); err != nil {
		t.Fatal(err)
	}
	for name, text := range map[string]string{
		"docker-compose.yml": file, "jwt-secret.txt": secret + "\n", "app/Dockerfile": "FROM scratch\nCOPY ask /ask\nENTRYPOINT [\"/ask\"]\n",
	} {
		path := filepath.Join(c.dir, name)
		if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
		if err := os.Chmod(path, 0o644); err != nil { // whatever the umask is: the agent has a user of its own
			t.Fatal(err)
		}
	}
	gobuild.Build(t, filepath.Join(app, "ask"), ".", "-trimpath", "../internal/composelab/testdata/ask")

	c.addBinary()
	c.Build()
	c.Must(c.Up())
	c.awaitHealthy("revokd")
	c.expectNoKey("revokd")

	must := func(service string, args ...string) string {
		t.Helper()
		code, out := c.Exec(service, args...)
		if code != 0 {
			t.Fatalf("%s in %s: exit code %d, want 0: %s", args[0], service, code, out)
		}
		return out
	}
	ask := func(service, method, body string) string {
		t.Helper()
		return must("app", "/ask", "/revokd.v1."+service+"/"+method, body)
	}
	now := time.Now().Unix()
	token := func(user, at int64) string {
		signed := harness.SignHS256(secret, fmt.Sprintf(`{"sub":%d,"iat":%d,"exp":%d}`, user, at, at+3600))
		return `{"token":"` + signed + `"` + verified + `}`
	}
	out, stays := token(1, now), token(2, now)
	expect := func(got, want string) {
		t.Helper()
		if !strings.Contains(got, want) {
			t.Errorf("output = %s, want it to contain %s", got, want)
		}
	}

	expect(ask("RevocationService", "Check", out), "VERDICT_ACTIVE")
	expect(ask("RevocationService", "Revoke", out), "OUTCOME_REVOKED")
	expect(ask("RevocationService", "Check", out), "VERDICT_REVOKED")
	expect(ask("ClusterService", "Identity", "{}"), "403")
	expect(ask("ClusterService", "FingerprintKeys", "{}"), "403")
	expect(must("revokd", "/revokd", "status"), "ready")

	// A new container has another host name. The node keeps its name and its data.
	before := c.Hostname("revokd")
	c.Down()
	c.Must(c.Up())
	c.awaitHealthy("revokd")
	if again := c.Hostname("revokd"); again == before {
		t.Errorf("host name of the new container = %s, want another one than before", again)
	}
	expect(ask("RevocationService", "Check", out), "VERDICT_REVOKED")
	expect(ask("RevocationService", "Check", stays), "VERDICT_ACTIVE")
	log := c.Logs("revokd")
	expect(log, "limit=256MiB max_memory=192MiB")
	if !regexp.MustCompile(`uses the name of the existing data.*name=` + before).MatchString(log) {
		t.Errorf("the log does not say that the node is still %s:\n%s", before, log)
	}
}
