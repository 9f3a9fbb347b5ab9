package cli

import (
	"crypto/x509"
	"runtime/debug"
	"strings"
	"testing"

	"github.com/revokd/revokd/internal/cli/cmdutil"
	"github.com/revokd/revokd/internal/shared/version"
)

// A token that was typed in the wrong place does not appear in the error, which may end up in a log.
func TestMisplacedTokenIsNotEchoed(t *testing.T) {
	const token = "eyJhbGciOiJIUzI1NiJ9.eyJzdWIiOiJhbm4ifQ.c2lnbmF0dXJl"
	const bearerToken = "rvk_0123456789abcdefghijklmnopqrstuvwxyz"
	t.Setenv("HOME", t.TempDir())

	for _, secret := range []string{token, "Bearer " + token, token[:len(token)-1], token + " ", bearerToken} {
		for _, line := range []string{
			"TOKEN", "status TOKEN", "agent TOKEN", "block TOKEN", "keys use TOKEN x", "revoke --TOKEN", "revoke -TOKEN", "revoke --reason TOKEN", "revoke --ttl TOKEN", "revoke --below TOKEN",
			"revoke --scope TOKEN", "revoke --expires-at TOKEN", "check --output TOKEN", "check --addr TOKEN x.y.z", "check --token-file TOKEN a.b.c", "revoke --match TOKEN", "revoke --from-file TOKEN", "check --claims @TOKEN",
			"revoke --token a.b.c TOKEN", "check a.b.c TOKEN", "config TOKEN", "config print --join TOKEN --max-records TOKEN",
		} {
			args := strings.Fields(line)
			for i := range args {
				args[i] = strings.ReplaceAll(args[i], "TOKEN", secret)
			}

			code, out, errs := runCommand([]string{"REVOKD_ADDR=127.0.0.1:1"}, append(args, "--timeout=10ms")...)
			if code == cmdutil.ExitOK || errs == "" {
				t.Errorf("revokd %s: exit code %d, %s; want a failure with a message", line, code, out)
			}
			// Look for a piece of the JWT's header, of its payload, and of the bearer token's random part.
			for _, part := range []string{token[:12], token[21:30], bearerToken[4:12]} {
				if strings.Contains(out+errs, part) {
					t.Errorf("revokd %s printed %s%s, want no part of the token", line, out, errs)
				}
			}
		}
	}
}

// The program includes fallback root CAs for systems that have none. x509.SetFallbackRoots panics if it is called
// twice, so a panic here proves that the program has installed them.
func TestFallbackRootsAreLinked(t *testing.T) {
	defer func() {
		if recover() == nil {
			t.Error("SetFallbackRoots succeeded, want a panic because the program has already set them")
		}
	}()
	x509.SetFallbackRoots(x509.NewCertPool())
}

// Values from the linker win. Without them the version comes from the source, and commit and date from the VCS data.
func TestBuildVersionPrefersLinkerValues(t *testing.T) {
	type build struct{ version, commit, date string }
	buildInfo := func(module string, settings ...debug.BuildSetting) *debug.BuildInfo {
		return &debug.BuildInfo{Main: debug.Module{Version: module}, Settings: settings}
	}
	revision, at := debug.BuildSetting{Key: "vcs.revision", Value: "abc"}, debug.BuildSetting{Key: "vcs.time", Value: "2026-01-02T03:04:05Z"}

	for _, c := range []struct {
		linked build
		info   *debug.BuildInfo
		want   build
	}{
		{want: build{version: version.Module()}},
		{
			info: buildInfo("(devel)", revision, at),
			want: build{version: version.Module(), commit: "abc", date: "2026-01-02T03:04:05Z"},
		},
		{info: buildInfo("v0.0.0-20260102030405-abcdef012345"), want: build{version: version.Module()}},
		{
			linked: build{version: "v2", commit: "def", date: "then"}, info: buildInfo("v1.2.3", revision, at),
			want: build{version: "v2", commit: "def", date: "then"},
		},
	} {
		v, commit, date := buildVersion(c.linked.version, c.linked.commit, c.linked.date, c.info)
		got := build{version: v, commit: commit, date: date}
		if got != c.want {
			t.Errorf("buildVersion(%q) = %q, want %q", c.linked, got, c.want)
		}
	}
}
