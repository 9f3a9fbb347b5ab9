package docs

import (
	"regexp"
	"strings"
	"testing"

	"github.com/revokd/revokd/internal/shared/health"
)

// otherWords matches what the manual calls space, minimum version, revoke or reject, and bulk load or replication
// stream.
var otherWords = regexp.MustCompile(`(?i)\b(blanks?|thresholds?|den(y|ies|ied)|(a|no|in|and)\s+streams?)\b`)

// The help uses the words of the manual, so that a search for one finds the other.
func TestHelpUsesTheWordsOfTheManual(t *testing.T) {
	for path := range flagsOf() {
		_, help, _ := command(nil, append(strings.Fields(path), "--help")...)
		if found := otherWords.FindAllString(help, -1); found != nil {
			t.Errorf("revokd %s --help says %q, want the manual's words", path, found)
		}
	}
}

// A node gives the same remedy wherever it runs, and a pod has no systemd.
func TestRemediesNeedNoSystemd(t *testing.T) {
	for _, k := range health.Kinds {
		if strings.Contains(k.Remedy, "systemctl") {
			t.Errorf("the remedy of %s is %q, want one without systemctl", k.Name, k.Remedy)
		}
	}
}
