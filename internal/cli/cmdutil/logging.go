package cmdutil

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"

	"github.com/hashicorp/go-hclog"
)

// Subsystems are the names of the sub-loggers whose level can be set separately.
var Subsystems = []string{"api", "audit", "cluster", "gateway", "journal", "node", "redis", "tls", "token", "trace"}

// LevelNames are the log levels, from the most to the least verbose.
var LevelNames = []string{"trace", "debug", "info", "warn", "error"}

// LogLevels is the value of --log-level: a base level and overrides for subsystems, as in info,cluster=debug.
type LogLevels struct {
	Text        string
	Base        hclog.Level
	bySubsystem map[string]hclog.Level // overrides of Base
}

func (l *LogLevels) String() string { return l.Text }

func (l *LogLevels) Type() string { return "level[,subsystem=level...]" }

// Set parses a comma-separated list of subsystem=level pairs and at most one base level, which defaults to info.
func (l *LogLevels) Set(text string) error {
	text = strings.ReplaceAll(strings.ToLower(text), "warning", "warn")
	next := LogLevels{Text: text, bySubsystem: map[string]hclog.Level{}}
	for part := range strings.SplitSeq(text, ",") {
		name, word, hasName := strings.Cut(strings.TrimSpace(part), "=")
		if !hasName {
			name, word = "", name
		}
		switch {
		case !slices.Contains(LevelNames, word):
			return fmt.Errorf("%s: must be one of %s", part, strings.Join(LevelNames, ", "))
		case !hasName && next.Base != hclog.NoLevel:
			return fmt.Errorf("%s: conflict: there is already a level for everything", part)
		case !hasName:
			next.Base = hclog.LevelFromString(word)
			continue
		case !slices.Contains(Subsystems, name):
			hint := ""
			if near := mostSimilarWord(name, slices.Values(Subsystems)); near != "" {
				hint = "did you mean " + near + "? "
			}
			return fmt.Errorf("%s: unknown subsystem: %sthere are %s", name, hint, strings.Join(Subsystems, ", "))
		case next.bySubsystem[name] != hclog.NoLevel:
			return fmt.Errorf("%s: conflict: the name occurs twice", name)
		}
		next.bySubsystem[name] = hclog.LevelFromString(word)
	}

	if next.Base == hclog.NoLevel {
		next.Base = hclog.Info
	}
	*l = next
	return nil
}

// Loggers is the root logger of a server and its sub-loggers. Their levels can be changed while the server runs.
type Loggers struct {
	Root hclog.Logger

	mu          sync.Mutex
	levels      LogLevels
	bySubsystem map[string]hclog.Logger // the sub-loggers created so far; mu guards this map and levels
}

// NewLoggers returns loggers that write text or JSON lines to out.
func NewLoggers(out io.Writer, json bool, l LogLevels) *Loggers {
	g := &Loggers{levels: l, bySubsystem: map[string]hclog.Logger{}}
	g.Root = hclog.New(&hclog.LoggerOptions{
		Name: "revokd", Output: out, Level: l.Base, JSONFormat: json, IndependentLevels: true,
		SubloggerHook: g.subloggerHook,
	})
	return g
}

// subloggerHook is the hclog.SubloggerHook. It caches one logger per subsystem and always returns that one, so that Set
// can reach every logger in use.
func (g *Loggers) subloggerHook(l hclog.Logger) hclog.Logger {
	_, name, ok := strings.Cut(l.Name(), ".")
	if !ok || len(l.ImpliedArgs()) > 0 {
		return l
	}

	g.mu.Lock()
	defer g.mu.Unlock()
	if known := g.bySubsystem[name]; known != nil {
		return known
	}
	if slices.Contains(Subsystems, name) {
		l.SetLevel(g.level(name))
		g.bySubsystem[name] = l
	}
	return l
}

// level returns the level of a subsystem. g.mu must be held.
func (g *Loggers) level(name string) hclog.Level {
	if l, ok := g.levels.bySubsystem[name]; ok {
		return l
	}
	return g.levels.Base
}

// Set changes the levels of the root logger and of all existing sub-loggers.
func (g *Loggers) Set(l LogLevels) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.levels = l
	g.Root.SetLevel(l.Base)
	for name, logger := range g.bySubsystem {
		logger.SetLevel(g.level(name))
	}
}

// Completions returns the values that a shell offers for the flag.
func (l *LogLevels) Completions() []string {
	all := slices.Clone(LevelNames)
	for _, name := range Subsystems {
		all = append(all, "info,"+name+"=debug")
	}
	return all
}
