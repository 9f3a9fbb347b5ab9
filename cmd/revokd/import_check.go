package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/revokd/revokd/cmd/revokd/internal/denylist"
)

// trialLine is a finding of import --check.
type trialLine struct {
	Outlook  string `json:"outlook"`
	Prefix   string `json:"prefix"`
	Command  string `json:"command,omitempty"`
	Advice   string `json:"advice,omitempty"`
	Keys     int64  `json:"keys"`
	Commands int64  `json:"commands"`
}

var outlooks = [...]string{"works", "needs_flag", "fails", "other_data"}

// trial says what would become of an application that changes from a Redis to revokd. It needs no node.
func (c *cli) trial(ctx context.Context, cfg denylist.Config, watch time.Duration) error {
	cfg.Trial, cfg.Now = true, time.Now
	list, err := denylist.Open(ctx, cfg)
	if errors.Is(err, denylist.ErrAddress) {
		return &usageError{err}
	}
	if err == nil {
		err = list.Read(ctx, io.Discard)
	}
	if err != nil {
		return c.broken(ctx, unopened(err))
	}
	if watch > 0 {
		err := list.Watch(ctx, watch, func() {
			fmt.Fprintf(c.stderr, "watching commands for %s: log in, log out and log out everywhere now\n", watch)
		})
		if err != nil {
			return c.broken(ctx, fmt.Errorf("%w (without the right to send MONITOR, state --watch 0)", err))
		}
	}
	report := list.Report()
	found := slices.SortedFunc(maps.Keys(report.Findings), func(a, b denylist.Finding) int {
		x, y := report.Findings[a], report.Findings[b]
		return cmp.Or(cmp.Compare(a.Outlook, b.Outlook), cmp.Compare(y.Keys+y.Commands, x.Keys+x.Commands),
			strings.Compare(a.Words+a.Command+a.Advice, b.Words+b.Command+b.Advice))
	})
	var by [len(outlooks)][]trialLine
	for _, f := range found {
		n := report.Findings[f]
		by[f.Outlook] = append(
			by[f.Outlook],
			trialLine{outlooks[f.Outlook], f.Words, f.Command, f.Advice, n.Keys, n.Commands},
		)
	}
	ready := len(by[denylist.Works]) > 0 && len(by[denylist.NeedsFlag])+len(by[denylist.Fails]) == 0
	out := struct {
		Ready    bool        `json:"ready"`
		Keys     int64       `json:"keys"`
		Commands int64       `json:"commands"`
		Findings []trialLine `json:"findings"`
	}{ready, report.Keys, report.Commands, append([]trialLine{}, slices.Concat(by[:]...)...)}
	err = c.printValue(out, func(w io.Writer) {
		fmt.Fprintf(w, "%s and %s were read; nothing was written\n", amount(out.Keys, "key"), amount(out.Commands, "command"))
		printTrial(w, by)
	})
	if err == nil && !ready {
		return exitCode(exitError)
	}
	return err
}

func printTrial(w io.Writer, by [len(outlooks)][]trialLine) {
	asked := false
	if works := by[denylist.Works]; len(works) > 0 {
		fmt.Fprintln(w, "will work:", trialList(works))
		asked = slices.ContainsFunc(works, func(l trialLine) bool { return l.Commands > 0 })
	}
	for outlook, format := range [...]string{
		denylist.NeedsFlag: "needs a flag: %s: --redis-key '%s', if that is the place of the id\n",
		denylist.Fails:     "will not work: %s: %s\n",
	} {
		for rest := by[outlook]; format != "" && len(rest) > 0; {
			advice := rest[0].Advice
			same := slices.DeleteFunc(slices.Clone(rest), func(l trialLine) bool { return l.Advice != advice })
			rest = slices.DeleteFunc(slices.Clone(rest), func(l trialLine) bool { return l.Advice == advice })
			fmt.Fprintf(w, format, trialList(same), oneLine(advice))
		}
	}
	if len(by[denylist.NeedsFlag]) > 0 {
		fmt.Fprintln(w, "in a layout, {jti} is the id of a token and {user} that of a user: correct a wrong guess")
	}
	if other := by[denylist.Foreign]; len(other) > 0 {
		fmt.Fprintf(w, "stays in Redis: %s: give the denylist a client of its own. If one of these is the denylist, "+
			"state its layout, as in --redis-key 'app:{jti}' or 'app:{user}'\n", trialList(other))
	}
	if !asked {
		fmt.Fprintln(w, "not seen: a command for a denylist that works. Check again while the application is in use")
	}
}

// trialList names the first findings.
func trialList(lines []trialLine) string {
	const most = 5
	var names []string
	for _, l := range lines[:min(len(lines), most)] {
		var counts []string
		if l.Keys > 0 {
			counts = append(counts, amount(l.Keys, "key"))
		}
		if l.Commands > 0 {
			counts = append(counts, amount(l.Commands, "command"))
		}
		names = append(names, strings.TrimSpace(fmt.Sprintf("%s %s* (%s)", l.Command, l.Prefix, strings.Join(counts, ", "))))
	}
	if len(lines) > most {
		names = append(names, fmt.Sprintf("%d more", len(lines)-most))
	}
	return strings.Join(names, ", ")
}
