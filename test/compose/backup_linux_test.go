//go:build long

package compose_test

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/test/internal/composelab"
	"github.com/revokd/revokd/test/internal/harness"
)

// TestComposeBackupInNamespaces follows the sections of compose.md about backups and lost volumes.
func TestComposeBackupInNamespaces(t *testing.T) { withAndWithoutKey(t, backupStory) }

// keyFromFile is how the page sets the variable with the key.
const keyFromFile = `JWT_KEY="$(cat secret.txt)"`

func backupStory(c *composelab.Project) {
	const secret = "a secret of an ordinary application"
	p := &composePage{Project: c, e: c.Engine.(*namespaceEngine), home: c.TempDir(), jwtKey: secret}
	var variables []string // the page tells its readers to give those that they had set
	if c.Keyless {
		variables = []string{keyFromFile, composelab.NoIssuer}
	}

	c.Build()
	c.UpWith(c.KeyVariable(secret))
	first, second := c.Login(secret, map[string]any{"sub": "ann"}), c.Login(secret, map[string]any{"sub": "bob"})
	active := c.Login(secret, map[string]any{"sub": "eve"})

	// The first backup has one logout, and the second has both.
	c.LogOut(first)
	p.follow("Back up", 0)
	byHand := p.name
	c.LogOut(second)
	time.Sleep(time.Second) // both backups go into one directory, and are named after the second in which they begin
	p.follow("Back up", 1)
	daily := p.name

	// Only the secrets are lost. The nodes refuse new ones, and start with the saved ones.
	p.e.removeVolumes("secrets")
	c.Must(c.Up())
	if log := c.Logs("setup"); !strings.Contains(log, "a new cluster secret") {
		c.Errorf("setup without its volume says %q, want a new cluster secret", log)
	}
	for _, node := range composelab.Nodes {
		if code := p.e.containers[node].main.wait(harness.Patience); code <= 0 {
			c.Errorf("%s with another secret: exit code %d, want a refusal to start", node, code)
		}
	}
	p.refusesPrivateCopies()
	p.follow("If only the secrets are lost", 0, variables...)
	c.AwaitVerdicts(harness.ExitRevoked, first, second)

	// All volumes are lost. Each backup restores the logouts that came before it.
	for _, backup := range []struct {
		name            string
		revoked, active []string
	}{
		{byHand, []string{first}, []string{second, active}},
		{daily, []string{first, second}, []string{active}},
	} {
		p.e.removeVolumes("secrets", "n1", "n2", "n3")
		p.name = backup.name
		p.follow("Restore", 0, variables...)
		c.AwaitVerdicts(harness.ExitRevoked, backup.revoked...)
		c.AwaitVerdicts(harness.ExitActive, backup.active...)
	}
	c.LogOut(active)
}

// composePage runs the commands of compose.md in namespaces.
type composePage struct {
	*composelab.Project
	e      *namespaceEngine
	home   string // stands for ~
	jwtKey string // stands for the content of secret.txt
	name   string // stands for NAME, the file of the last backup
}

// refusesPrivateCopies copies files in without chmod, and expects setup to name the remedy.
func (p *composePage) refusesPrivateCopies() {
	p.Helper()
	private := filepath.Join(p.home, "private")
	p.Must(os.WriteFile(private, nil, 0o600))

	for name, env := range map[string][]string{
		"cluster.secret": nil, "agent.yaml": nil, "jwt.key": nil,
		"issuers.json": {"REVOKD_ISSUERS=/secrets/issuers.json"},
	} {
		p.e.removeVolumes("secrets")
		p.CLI.Env = nil
		p.Must(p.Up())
		p.CopyIn("setup", private, "/secrets/"+name)
		p.CLI.Env = env
		if err := p.Up(); err == nil || strings.Count(p.Logs("setup"), "chmod 644") != 1 {
			p.Errorf("up with root's %s: %v: %s; want a failure that advises chmod 644", name, err, p.Logs("setup"))
		}
	}

	p.e.removeVolumes("secrets")
	p.CLI.Env = nil
	p.Must(p.Up())
}

// follow runs a block of commands of a section, in which it replaces the pairs of oldnew.
func (p *composePage) follow(heading string, index int, oldnew ...string) {
	p.Helper()
	_, section, _ := strings.Cut(harness.ReadFile(p.T, "../../docs/operations/compose.md"), "# "+heading+"\n")
	blocks := strings.Split(section, "\n```sh\n")[1:]
	if index >= len(blocks) {
		p.Fatalf("compose.md has %d blocks of commands after %q, want %d", len(blocks), heading, index+1)
	}
	block, _, _ := strings.Cut(blocks[index], "\n```\n")
	block = harness.Rewrite(p.T, block, oldnew...)

	for line := range strings.Lines(strings.ReplaceAll(block, "\\\n", "")) {
		line, _, _ = strings.Cut(line, " # ")
		p.CLI.Env = nil
		if rest, ok := strings.CutPrefix(line, keyFromFile); ok {
			line, p.CLI.Env = rest, []string{"JWT_KEY=" + p.jwtKey}
		} else if rest, ok := strings.CutPrefix(line, composelab.NoIssuer); ok {
			line, p.CLI.Env = rest, []string{composelab.NoIssuer}
		}
		p.run(strings.Fields(strings.NewReplacer("~", p.home, "NAME", p.name).Replace(line)))
	}
}

// run carries out one command of the page, with the engine in place of Docker.
func (p *composePage) run(args []string) {
	p.Helper()
	is := func(command string) bool { return strings.HasPrefix(strings.Join(args, " ")+" ", command+" ") }
	switch {
	case is("mkdir"), is("chmod"), is("sleep"):
		harness.MustRun(p.T, args...)
	case is("docker compose create"):
		p.e.createAll()
	case is("docker compose up --wait"):
		p.UpWith(p.CLI.Env...)
	case is("docker compose cp") && filepath.IsAbs(args[3]):
		service, dir, _ := strings.Cut(args[4], ":")
		p.CopyIn(service, args[3], dir+filepath.Base(args[3]))
	case is("docker compose cp"):
		service, file, _ := strings.Cut(args[3], ":")
		p.CopyOut(service, file, args[4])
	case is("docker compose exec"):
		p.backedUp(p.Exec(args[3], args[4:]...))
	case is("docker compose run --rm setup"): // it depends on no service, so the nodes keep running
		p.RunOnce(args[4], args[5:]...)
	case is("docker compose run --rm"):
		p.e.prepare()
		p.Must(p.e.upDependencies(args[4]))
		p.RunOnce(args[4], args[5:]...)
	case is(`docker run --rm --network PROJECT_default -u "$(id -u)" -v`) && args[10] == "revokd":
		p.backedUp(p.runAsUser(args[9], args[11:]))
	default:
		p.Fatalf("the test does not know the command %q", args)
	}
}

// runAsUser runs the image on the project's network, as an ordinary user who owns the directory that it mounts.
func (p *composePage) runAsUser(mount string, args []string) (code int, out string) {
	p.Helper()
	const user = "1000:0" // with a number alone, Docker takes the group 0
	from, to, _ := strings.Cut(mount, ":")
	harness.MustRun(p.T, "chown", "-R", user, from)

	p.e.file.Services["job"] = composelab.Service{Image: p.ID, User: user}
	p.e.hosts["job"] = p.e.machine
	defer delete(p.e.file.Services, "job")
	job := p.e.create("job")
	harness.MustRun(p.T, "install", "-d", filepath.Join(job.root, to))
	job.mounts = append(job.mounts, bindMount{from, to, false})

	code, out, err := job.run(slices.Concat(job.image.entrypoint, args), harness.Patience)
	p.Must(err)
	return code, out
}

// backedUp takes NAME from the output of revokd backup.
func (p *composePage) backedUp(code int, out string) {
	p.Helper()
	p.name = regexp.MustCompile(`[\w-]+\.backup\b`).FindString(out)
	if code != 0 || p.name == "" {
		p.Fatalf("revokd backup: exit code %d: %s; want 0 and the name of a file", code, out)
	}
}
