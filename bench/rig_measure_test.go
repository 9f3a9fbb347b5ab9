package main

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"
)

// inScope runs f on a new rig and cleans up after it. An error fails the test.
func inScope(t *testing.T, o options, f func(*rig) error) {
	t.Helper()
	if err := (&rig{options: o, result: new(result)}).scope(f); err != nil {
		t.Fatal(err)
	}
}

// Contenders run in an order that is reversed each round, and each reports the median of its rounds.
func TestTakeTurns(t *testing.T) {
	var order string
	counting := func(name string) contender {
		turns := 0
		return contender{name, func(time.Duration) (sample, error) {
			order += name
			turns++
			latency := time.Duration(turns) * time.Second
			return sample{[]time.Duration{latency}, map[metric]float64{cpu: float64(turns)}}, nil
		}}
	}

	inScope(t, options{}, func(r *rig) error {
		err := r.takeTurns(t.Context(), "t", 3, time.Second, counting("a"), counting("b"))
		// The warm-up does not count, and three calls have no p99.
		want := []figure{{"t", "a", p50, 3}, {"t", "a", cpu, 3}, {"t", "b", p50, 3}, {"t", "b", cpu, 3}}
		if order != "abbaabba" || !slices.Equal(r.Figures, want) {
			t.Errorf("takeTurns ran %s and reported %v, want abbaabba and %v", order, r.Figures, want)
		}
		return err
	})
}

// openLoop keeps to its schedule although no call returns before the last one has begun.
func TestOpenLoopDoesNotWaitForAnswers(t *testing.T) {
	const calls = 20
	var begun sync.WaitGroup
	begun.Add(calls)
	due, err := openLoop(calls, 1000, func(int) error {
		begun.Done()
		begun.Wait()
		return nil
	})
	if err != nil || len(due) != calls || due[calls-1].Sub(due[0]) != (calls-1)*time.Millisecond {
		t.Errorf("openLoop = %v, %v, want %d times, 1 ms apart", due, err, calls)
	}
}

// Both load generators return the error of a failed call.
func TestLoopsReportFailedCalls(t *testing.T) {
	broken := errors.New("broken")
	fail := func(int) error { return broken }
	_, closed := closedLoop(4, fail)(time.Hour)
	_, open := openLoop(5, 1000, fail)
	if !errors.Is(closed, broken) || !errors.Is(open, broken) {
		t.Errorf("closedLoop = %v and openLoop = %v, want %v from both", closed, open, broken)
	}
}

// The wait for an id ends only when every node has seen it. Duplicates and other ids do not count.
func TestSightingsNeedEveryNode(t *testing.T) {
	s := sightings{nodes: 2}
	_, complete := s.await([]string{"a"})
	s.saw(0, "a")
	s.saw(0, "a")
	s.saw(1, "other")
	select {
	case <-complete:
		t.Fatal("await completed after one node saw the id, want it to wait for both")
	default:
	}

	s.saw(1, "a")
	<-complete
}

// A round trip through a relay to an echo server takes at least twice the delay. A slow machine cannot fail this bound.
func TestRelayDelaysBothDirections(t *testing.T) {
	const delay, text = 5 * time.Millisecond, "ping"
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	go func() {
		if c, err := l.Accept(); err == nil {
			defer c.Close()
			_, _ = io.CopyN(c, c, int64(len(text)))
		}
	}()

	inScope(t, options{}, func(r *rig) error {
		addr, err := r.fixedRelay(l.Addr().String(), delay)
		if err != nil {
			return err
		}
		c, err := net.Dial("tcp", addr)
		if err != nil {
			return err
		}
		defer c.Close()

		began := time.Now()
		if _, err := io.WriteString(c, text); err != nil {
			return err
		}
		echo, err := io.ReadAll(c)
		if took := time.Since(began); string(echo) != text || took < 2*delay {
			t.Errorf("ReadAll = %q after %s, want %q after at least %s", echo, took, text, 2*delay)
		}
		return err
	})
}

// The CPU time of others is what the host stole (5000 ticks), what init used itself (3), and what process 40 and its
// ended children used (303). The scenario (process 50), its child (60) and a kernel thread (30) do not count.
func TestTicksOfOthers(t *testing.T) {
	proc := t.TempDir()
	files := map[string]string{"stat": "cpu  9 9 9 9 9 9 9 5000 0 0\n"}
	for pid, parent := range map[int]int{1: 0, 30: 2, 40: 1, 50: 40, 60: 50} { // 50 is the scenario
		files[fmt.Sprint(pid, "/stat")] = fmt.Sprintf("%d (a) b) S %d 0 0 0 0 0 0 0 0 0 1 2 100 200 20\n", pid, parent)
	}
	for name, text := range files {
		path := filepath.Join(proc, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}

	if got, want := ticksOfOthers(proc, 50), 5000+3+303; got != want {
		t.Errorf("ticksOfOthers = %d, want %d", got, want)
	}
}
