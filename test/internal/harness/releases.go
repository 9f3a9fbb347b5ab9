//go:build unix

package harness

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// releases lists all releases, oldest first, each with the stored formats that it has introduced. Today's program opens
// the data of all of them. Only the programs of the last one work with today's, so tests run the others only to write
// data, or to see them refused.
var releases = []struct{ version, commit string }{
	{"0.1", "06a678b439ba0fd04333d1ef9cc12eab89149efe"}, // the journal and the backup
	{"0.2", "68432e62f3032b302bc1153bb51e7543d07dc823"}, // a node's own key, and redis-values.json
	{"0.3", "cbd89d5ddc570e928e7f7c4e436ec1e2e1f4a9fe"}, // parts, rotation marks and Redis values
	{"0.4", "6e5ca4b2274b5ed5107fe80bc2e972310c46c53f"}, // the cluster secret and stored settings
	{"0.5", "b861ec46f71d39e225d420cc3a663591ea7d1686"}, // long lifetimes and withdrawn ids
	{"0.6", "6a4b1317e87657a410b20cbcd47d4a71a744e057"}, // lowered lifetimes and many issuers
	{"0.7", "d7cfe8c6edba257782509489afbca128899c0022"}, // journal ids and verified keys
	{"0.8", "b8212e56960c2f83155d460747530b28615c7ef3"},
	{"0.9", "9ab68b9628146490f6844ab41e231b4f7fd0b817"},  // the proof of keyless logouts
	{"0.10", "a0d1f7156dabfa651c3cb3080416773dc4530685"}, // endless blocks, the file leases, and ids in the audit log
}

// CommitOf returns the commit of a release, such as "0.4".
func CommitOf(t *testing.T, version string) string {
	t.Helper()
	for _, r := range releases {
		if r.version == version {
			return r.commit
		}
	}
	t.Fatalf("there is no release %q", version)
	return ""
}

// ReleasesSince returns the versions of a release and of all later ones.
func ReleasesSince(t *testing.T, version string) []string {
	t.Helper()
	if last, promised := releases[len(releases)-1], PromisedCommit(t); last.commit != promised {
		t.Fatalf("the table of releases ends with %s: add %s, which .ci/promised names", last.version, promised)
	}

	var versions []string
	for _, r := range releases {
		versions = append(versions, r.version)
	}
	first := slices.Index(versions, version)
	if first < 0 {
		t.Fatalf("there is no release %q", version)
	}
	return versions[first:]
}

// ReleaseProgram builds the program of a release.
func ReleaseProgram(t *testing.T, version, tags string) string {
	t.Helper()
	return ProgramOf(t, CommitOf(t, version), tags)
}

// PromisedCommit returns the commit of the last release, which is in .ci/promised. Its nodes, clients and commands must
// work with today's nodes.
func PromisedCommit(t *testing.T) string {
	t.Helper()
	return strings.TrimSpace(ReadFile(t, filepath.Join("..", "..", ".ci", "promised")))
}

// PromisedProgram builds the program of [PromisedCommit].
func PromisedProgram(t *testing.T, tags string) string {
	t.Helper()
	return ProgramOf(t, PromisedCommit(t), tags)
}
