// Command conformance tests a revokd client library. It drives the library through a test service: a small program in
// the library's language that takes commands on standard input. README.md describes the protocol.
package main

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/revokd/revokd/internal/testkit/oracle"
)

const defaultParts = "scripts,bugs,vectors,nodes,leases,filter,stray,conditions"

// statedLag is the max_lag_ms of a client that must use its cache although it has no lease.
const statedLag = 2500

var (
	parts        = flag.String("parts", defaultParts, "README.md lists them all")
	vectorsFile  = flag.String("vectors", "internal/revocation/testdata/vectors.txt", "the test vectors")
	program      = flag.String("revokd", os.Getenv("REVOKD_BIN"), "absolute path of the program for real nodes")
	firstSeed    = flag.Uint64("seed", 1, "the first history on real nodes")
	seeds        = flag.Uint64("seeds", 1, "the number of histories")
	ruleOff      = flag.String("off", "", "a rule to switch off with real nodes, to see whether they find that")
	withFilter   = flag.Bool("filter", false, "turn the filter on in each client that has a follower")
	chosenRounds = flag.Int("rounds", 0, "the samples of a measurement (default 300 for delay, 30 for failover)")
	samplesFile  = flag.String("samples", "", "a file for the samples of a measurement: nanoseconds, as JSON")
	only         = flag.String("script", "", "play only the scripts and cases of the filter whose name has this text")
)

func main() {
	flag.Usage = func() {
		fmt.Fprintln(os.Stderr, "usage: conformance [flags] COMMAND OF THE SERVICE...")
		flag.PrintDefaults()
	}
	flag.Parse()
	if flag.NArg() == 0 {
		flag.Usage()
		os.Exit(2)
	}

	go endOnSignal()
	if err := run(flag.Args()); err != nil {
		logs.show()
		fmt.Fprintf(os.Stderr, "FAIL\n%v\n", err)
		os.Exit(1)
	}
}

// endOnSignal kills the real nodes when the suite is interrupted. The test services exit when their input closes.
func endOnSignal() {
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, os.Interrupt, syscall.SIGTERM)
	<-signals
	started.Lock() // never unlocked, so that no further node starts
	for _, p := range started.nodes {
		p.Kill()
	}
	os.Exit(1)
}

// suite tests one library through its test service.
type suite struct {
	command []string // starts a test service
	library *service
	can     []string // optional features that the library has
}

// run starts the test service, and runs all parts that -parts names, even if one fails.
func run(command []string) (err error) {
	s := &suite{command: command}
	if s.library, err = startService(command); err != nil {
		return err
	}
	if s.can, err = s.abilities(); err != nil {
		return errors.Join(err, s.library.stop())
	}
	defer func() { err = errors.Join(err, s.exit()) }()

	known := map[string]func() (string, error){
		"scripts": s.scripts, "bugs": s.bugs, "vectors": s.vectors, "nodes": s.histories, "majority": s.majority,
		"stray": s.stray, "balancer": s.balancer, "delay": s.delay, "failover": s.failover, "restart": s.onlyNode,
		"late": s.late, "conditions": s.conditions, "filter": s.filter, "leases": s.leases,
	}
	for name := range strings.SplitSeq(*parts, ",") {
		if known[name] == nil {
			return fmt.Errorf("there is no part %q", name)
		}
		begin := time.Now()
		if result, failure := known[name](); failure != nil {
			err = errors.Join(err, failure)
		} else {
			fmt.Printf("ok  %s: %s (%.1f s)\n", name, result, time.Since(begin).Seconds())
		}
	}
	return err
}

// abilities returns the library's optional features, which the service reports when it creates a client.
func (s *suite) abilities() ([]string, error) {
	nodes := newStage(1)
	defer nodes.close()
	r, err := s.library.do("create", object{"url": nodes.url(), "frozen": true, "follower": false})
	if err == nil {
		_, err = s.library.do("close", nil)
	}
	return r.Can, err
}

// exit ends the service with a client open. The follower must not keep the process alive, and must release its lease.
func (s *suite) exit() error {
	nodes := newStage(1)
	defer nodes.close()
	_, err := s.library.do("create", object{"url": nodes.url(), "frozen": false, "follower": s.follows()})
	if err == nil {
		_, err = s.library.do("check", object{"token": tokenOf("A")})
	}
	if err != nil || !s.follows() {
		return errors.Join(err, s.library.stop())
	}

	l, err := nodes.awaitLease(nodes.nodes)
	err = errors.Join(err, s.library.stop())
	if err == nil {
		err = until(func() error { return nodes.expectReleased(l, true) })
	}
	if err != nil {
		return fmt.Errorf("at the exit of the process: %w", err)
	}
	return nil
}

// follows reports whether the library has a follower, which polls a node for changes in the background.
func (s *suite) follows() bool { return slices.Contains(s.can, "follower") }

// filters reports whether the library can have a filter.
func (s *suite) filters() bool { return slices.Contains(s.can, "filter") }

// create replaces the library's client by one with real clocks.
func (s *suite) create(url string) error {
	create := object{"url": url, "frozen": false, "follower": s.follows(), "timeout_ms": 20000}
	if *ruleOff != "" {
		create["off"] = *ruleOff
	}
	_, err := s.library.do("create", create)
	return err
}

// expect has the library check t, and passes the reply to the function expect.
func (s *suite) expect(t *oracle.Token, verdicts, says string) error {
	r, err := s.library.do("check", object{"token": t.Text})
	return cmp.Or(err, expect(r, verdicts, says))
}

// playable returns the scripts that match -script and need only features that the library has.
func (s *suite) playable() []*script {
	return slices.DeleteFunc(allScripts(), func(sc *script) bool {
		return !strings.Contains(sc.name, *only) ||
			slices.ContainsFunc(sc.needs, func(need string) bool { return !slices.Contains(s.can, need) })
	})
}

// scripts plays all playable scripts, and returns the failures of all.
func (s *suite) scripts() (result string, err error) {
	all := s.playable()
	if len(all) == 0 {
		return "", errors.New("no script has that name")
	}

	for _, sc := range all {
		if failure := sc.play(s.library, ""); failure != nil {
			err = errors.Join(err, fmt.Errorf("%s\n    %w", sc.name, failure))
		}
	}
	return fmt.Sprintf("%d of %d apply", len(all), len(allScripts())), err
}

// bugs turns off each of the library's safety rules in turn, and checks that the rule's script then sees a wrong
// answer. A crash does not count.
func (s *suite) bugs() (result string, err error) {
	found := 0
	for _, sc := range s.playable() {
		for _, rule := range sc.finds {
			switch failure := sc.play(s.library, rule); {
			case errors.As(failure, new(difference)):
				found++
			case failure == nil:
				err = errors.Join(err, fmt.Errorf("the rule %s is off, and this script passes: %s", rule, sc.name))
			default:
				err = errors.Join(err, fmt.Errorf("the rule %s is off: %w", rule, failure))
			}
		}
	}
	return fmt.Sprintf("%d found", found), err
}
