package provider

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/revokd/revokd/internal/shared/atomicfile"
)

// realmState is what a node saves about a realm, so that it can tell after a restart whether events were lost.
type realmState struct {
	Version int               `json:"version"`
	Admin   feed              `json:"admin"`
	User    feed              `json:"user"`
	Off     bool              `json:"off"` // at the last poll, the realm did not save all events
	Gap     gap               `json:"gap"`
	Clients map[string]string `json:"clients"` // maps a client's id in admin events to its name in tokens

	ExchangesUnsavedAt int64 `json:"exchangesUnsavedAt,omitempty"` // the last time at which that type was not saved
}

const realmStateVersion = 1

// gap is a period whose Keycloak events may have been lost, so that logouts may have been missed. A realm keeps only
// one gap, which grows to span all such periods.
type gap struct {
	From int64  `json:"from"` // Unix milliseconds
	To   int64  `json:"to"`
	Why  string `json:"why"`
}

// The causes of a gap.
const (
	reasonEventsNotSaved = "the realm did not save them"
	reasonEventsDeleted  = "they expired or were cleared before this node could read them"
)

func (g *gap) add(from, to int64, why string) {
	*g = gap{min(cmp.Or(g.From, from), from), max(g.To, to), why}
}

func (g gap) String() string {
	format := func(ms int64) string { return time.UnixMilli(ms).UTC().Format(time.RFC3339) }
	return fmt.Sprintf("from %s to %s: %s", format(g.From), format(g.To), g.Why)
}

// stateFile returns the path of an issuer's state, or "" if dir is empty.
func stateFile(dir, issuer string) string {
	if dir == "" {
		return ""
	}
	sum := sha256.Sum256([]byte(issuer))
	return filepath.Join(dir, fmt.Sprintf("%x.events.json", sum[:16]))
}

// readState loads a realm's saved state. It returns the zero state if the file is missing, damaged or of another
// version.
func readState(path string) (s realmState) {
	b, err := os.ReadFile(path)
	if err != nil || json.Unmarshal(b, &s) != nil || s.Version != realmStateVersion {
		return realmState{}
	}
	return s
}

func (s realmState) write(path string) error {
	if path == "" {
		return nil
	}

	s.Version = realmStateVersion
	b, err := json.Marshal(s)
	if err != nil {
		return err
	}

	if err := atomicfile.MkdirAll(filepath.Dir(path)); err != nil {
		return err
	}
	return atomicfile.Write(path, b)
}
