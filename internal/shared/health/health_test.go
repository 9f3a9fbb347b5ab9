package health

import (
	"context"
	"fmt"
	"reflect"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
)

// Each kind of health condition has a unique name, a message and a severity. It also has a remedy, unless its severity
// is only Info.
func TestKindsAreComplete(t *testing.T) {
	for _, k := range Kinds {
		if Named(k.Name) != k || !regexp.MustCompile(`^[a-z_]+$`).MatchString(k.Name) {
			t.Errorf("the name %q is malformed or used twice, want a unique name of a-z and _", k.Name)
		}
		lacksRemedy := k.Remedy == "" && k.Severity != Info
		if k.Message == "" || k.Severity == "" || lacksRemedy {
			t.Errorf("%s has message %q, severity %q and remedy %q, want all set",
				k.Name, k.Message, k.Severity, k.Remedy)
		}
	}
}

// Because merges several causes into one condition. The result has the kind that is listed first in Kinds (here
// DataLost), the node names of all causes of that kind, and the messages of all causes.
func TestBecauseTakesKindOfRootCause(t *testing.T) {
	causes := List{DataLost.New("n2").For("n2"), NotReady.New("b"), DataLost.New("n3").For("n3"), NoGossip.New("h")}
	got := NoQuorum.New().Because(causes, ", ")
	const joined = "with, b, n3 has" // the end of the first message, the second one, and the start of the third
	if got.Kind != DataLost || fmt.Sprint(got.Names) != "[n2 n3]" || !strings.Contains(got.Public, joined) {
		t.Errorf("Because() = %s %v %q, want data_lost of n2 and n3 with all messages", got.Name, got.Names, got.Public)
	}
}

// Readiness builds the answer of /readyz, and sorts conditions into reasons to wait, warnings and notes. Anybody can
// read that answer, so it leaves out the details (here "canary"), and conditions that differ only in them appear once.
func TestReadinessHidesDetails(t *testing.T) {
	differ := SettingsDiffer.New("--skew")
	got := List{differ.Detailed("canary 1"), differ.Detailed("canary 2"), Stopping.New(), AllIssuers.New()}.Readiness()
	want := Readiness{
		WaitingFor: []string{Stopping.Message}, Notes: []string{AllIssuers.Message},
		Warnings:   []string{"settings differ between the nodes: --skew: give all nodes the same"},
		Conditions: []Label{{"settings_differ", Ticket}, {"stopping", Info}, {"all_issuers", Info}},
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("Readiness() = %+v, want %+v", got, want)
	}
}

// A Tracker logs a health condition when it begins, once a day while it lasts, and when it ends (at level INFO).
// Conditions such as NoQuorum are normal for a moment, so it logs those only if they last for 3 s, and not in the first
// 10 s after the start.
func TestTrackerLogsChanges(t *testing.T) {
	for name, c := range map[string]struct {
		source func(l *List, at time.Duration) // adds the conditions that hold at this time after the start
		runs   time.Duration                   // how long the Tracker runs, in virtual time
		want   string                          // the level and the kind of each line
	}{
		"each beginning and end is logged": {func(l *List, at time.Duration) {
			l.AddIf(at%time.Minute < 5*time.Second, FileRefused.New("--a"))
		}, 90 * time.Second, "ERROR file_refused INFO file_refused ERROR file_refused INFO file_refused"},
		"a cause is logged before its effect": {func(l *List, _ time.Duration) {
			l.Add(LogoutsClock.New(), ClockWrong.New("jumped"))
		}, time.Minute, "WARN clock_wrong WARN logouts_clock"},
		"a changed message is not logged again": {func(l *List, at time.Duration) {
			l.Add(LockedOut.New().About("", "%s", at))
		}, time.Minute, "WARN locked_out"},
		"each subject is logged separately": {func(l *List, _ time.Duration) {
			l.Add(NearNames.New().Detailed("a"), NearNames.New().Detailed("b"))
		}, time.Minute, "WARN near_names WARN near_names"},
		"a lasting condition is logged daily": {func(l *List, _ time.Duration) {
			l.Add(Insecure.New())
		}, 25 * time.Hour, "WARN insecure WARN insecure"},
		"a start of 5 s is not logged": {func(l *List, at time.Duration) {
			l.AddIf(at < 5*time.Second, NoQuorum.New())
		}, time.Minute, ""},
		"a reconnection of 2 s is not logged": {func(l *List, at time.Duration) {
			l.AddIf(at%time.Minute < 2*time.Second, QuorumAtRisk.New(2, 3))
		}, 5 * time.Minute, ""},
		"a start of 15 s is logged": {func(l *List, at time.Duration) {
			l.AddIf(at < 15*time.Second, NoQuorum.New())
		}, time.Minute, "WARN no_quorum INFO no_quorum"},
	} {
		synctest.Test(t, func(t *testing.T) {
			var tracker Tracker
			var log strings.Builder
			began := time.Now()
			tracker.Watch(func(l *List) { c.source(l, time.Since(began)) })
			ctx, cancel := context.WithTimeout(t.Context(), c.runs)
			defer cancel()
			tracker.Log = hclog.New(&hclog.LoggerOptions{Output: &log})
			_ = tracker.Run(ctx)

			// Reduce each log line to its level and the name of its condition.
			got := regexp.MustCompile(`.*\[(\w+)\].* condition=(\w+).*\n`).ReplaceAllString(log.String(), "$1 $2 ")
			if strings.TrimSpace(got) != c.want {
				t.Errorf("%s: the log has %q, want %q", name, got, c.want)
			}
		})
	}
}

// A Streak counts consecutive refused requests, and remembers the description of the last one. The count returns to 0
// once there has been no refusal for streakTTL.
func TestStreakResetsAfterTTLWithoutRefusals(t *testing.T) {
	var s Streak
	now := time.Now()
	s.Add("a", now)
	s.Add("b", now.Add(streakTTL-1))
	if count, what := s.Get(now.Add(streakTTL)); count != 2 || what != "b" {
		t.Errorf("Get() = %d, %q, want 2, b", count, what)
	}
	if count, _ := s.Get(now.Add(2 * streakTTL)); count != 0 {
		t.Errorf("Get() more than streakTTL after the last refusal = %d, want 0", count)
	}
}
