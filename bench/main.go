// Command bench measures revokd on the machine that it runs on, beside what a user would take instead, and writes raw data, a report and
// plots. See README.md.
package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"runtime/pprof"
	"slices"
	"strings"
	"syscall"
	"time"
)

// scenario is one question. It runs in a process of its own, so that neither its memory nor its end concerns the next one.
type scenario struct {
	name string
	run  func(ctx context.Context, r *Result, o options) error
	// seconds is what it takes on two idle cores. It is ended after three times that and two minutes.
	seconds int
	// frontSeconds is the same for its front form; 0: the first page does not need it.
	frontSeconds int
	// isolated: in a network namespace of its own, if root runs this.
	isolated bool
	about    string
}

func scenarios() []scenario {
	return []scenario{
		{"request", runRequest, 150, 15, false, "a request in a Go service, from the token's text to the decision"},
		{"libraries", runLibraries, 240, 60, false, "the libraries for Node.js, Python and Java, beside Redis"},
		{"remote", runRemote, 90, 12, false, "a check over the network"},
		{"gateway", runGateway, 35, 5, false, "a proxy asks about each request"},
		{"redis", runRedis, 27, 0, false, "the commands of a denylist in Redis, to Redis and to a node"},
		{"lookup", runLookup, 190, 0, false, "a check in memory, beside stores in memory and behind a socket"},
		{"everywhere", runEverywhere, 240, 25, false, "from a revocation to all nodes"},
		{"lossy", runLossy, 50, 0, true, "the same with packets lost between one node and the others"},
		{"regions", runRegions, 40, 0, false, "from a logout to three regions far apart"},
		{"followers", runFollowers, 25, 0, false, "hundreds of Go clients start at once"},
		{"logout", runLogout, 22, 0, false, "from a logout at an identity provider to all nodes"},
		{"mass", runMass, 55, 0, false, "a million tokens, and one cutoff"},
		{"writes", runWrites, 40, 0, false, "acknowledged writes on disk"},
		{"rotate", runRotate, 35, 9, false, "refresh tokens rotate, beside Redis and PostgreSQL"},
		{"renewals", runRenewals, 55, 0, false, "what sessions cost that renew again and again"},
		{"memory", runMemory, 60, 7, false, "bytes for a revocation, and what the garbage collector makes of them"},
		{"restart", runRestart, 90, 14, false, "start, catching up, joining empty"},
		{"micro", runMicro, 65, 0, false, "Go benchmarks of the packages, as benchstat reads them"},
		{"growth", runGrowth, 55, 0, false, "curves through the figures of all sizes, and the simulator"}, // reads the others
	}
}

// options of a run.
type options struct {
	quick   bool
	front   bool   // measure only what the first page of the report needs
	dir     string // of the results
	profile string // directory of profiles; empty: none
	root    string // of the repository
	program string // revokd, built from it
}

func main() {
	var err error
	switch args := os.Args[1:]; { // the first two are processes that scenarios start
	case len(args) > 1 && args[0] == holdArg:
		err = hold(args[1:])
	case len(args) == 5 && args[0] == serveArg:
		err = serveHandler(args[1], args[2], args[3], args[4])
	default:
		err = run()
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run() error {
	var o options
	flag.BoolVar(&o.quick, "quick", false, "small sizes: shows that everything works, not how fast it is")
	flag.BoolVar(&o.front, "front", false, "measure only what the first page of the report needs")
	only := flag.String("scenario", "", "some of them, separated by commas: "+names())
	again := flag.Bool("again", false, "measure only what the results lack, what has failed, and what was disturbed")
	flag.StringVar(&o.dir, "out", "", "directory of the results, which are merged into what it holds "+
		"(default: "+published+" for a whole run and for -again, else a temporary one)")
	flag.StringVar(&o.profile, "profile", "", "directory in which to write CPU and memory profiles of the scenarios")
	flag.StringVar(&o.program, "program", "", "for this program only: revokd, as it was built for this run")
	child := flag.String("child", "", "for this program only: the scenario to run in this process")
	pass := flag.Int("pass", 0, "for this program only: which run of the front form that is")
	report := flag.String("report", "", "make report and plots of a directory of results anew, and measure nothing")
	readme := flag.Bool("readme", false, "do so with "+published+", and write its figures into the README")
	flag.Parse()
	if flag.NArg() > 0 {
		return fmt.Errorf("unexpected argument %q", flag.Arg(0))
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	o.root = cmp.Or(firstLine("git", "rev-parse", "--show-toplevel"), "..")
	chosen, err := choose(cmp.Or(*child, *only, names()))
	switch {
	case err != nil:
		return err
	case *readme:
		return writeReadme(o.root)
	case *report != "":
		_, err := writeReport(*report)
		return err
	case *child != "":
		o.front = o.front || *pass > 0
		return runChild(ctx, job{chosen[0], *pass}, o)
	}
	everything := *only == "" && !o.quick && !o.front
	if o.dir, err = resultsDir(o, everything || *again && !o.quick); err != nil {
		return err
	}
	list := jobs(chosen, o)
	if *again {
		list = slices.DeleteFunc(list, func(j job) bool { return j.done(o.dir) })
	}
	return runAll(ctx, list, o, everything)
}

// resultsDir makes the directory of a run. A part of a run stays out of the published results unless it is asked for.
func resultsDir(o options, publish bool) (string, error) {
	if o.dir == "" && !publish {
		return os.MkdirTemp("", "revokd-bench")
	}
	dir := absolute(cmp.Or(o.dir, filepath.Join(o.root, published)))
	return dir, os.MkdirAll(dir, 0o755)
}

// runAll measures and writes the report. After a run of everything, no row and no goal may lack its figures.
func runAll(ctx context.Context, list []job, o options, everything bool) error {
	began := time.Now()
	tmp, err := openTemp()
	if err != nil {
		return err
	}
	defer os.RemoveAll(tmp)
	if o.program, err = buildRevokd(ctx, o.root, tmp); err != nil {
		return err
	}
	if everything { // or an interrupted run would be mixed with the one before
		for _, j := range list {
			if err := os.Remove(j.file(o.dir)); err != nil && !os.IsNotExist(err) {
				return err
			}
		}
	}
	failed := runJobs(ctx, list, o)
	all, err := writeReport(o.dir)
	if err != nil {
		return err
	}
	fmt.Printf("== %s in all; %s\n", time.Since(began).Round(time.Second), filepath.Join(o.dir, "report.md"))
	for _, w := range warnings(all) {
		fmt.Println(w)
	}
	if everything {
		err = complete(all)
	}
	if failed > 0 {
		err = errors.Join(err, fmt.Errorf("%d of %d failed; repeat them with -again -out %s", failed, len(list), o.dir))
	}
	return errors.Join(err, ctx.Err())
}

func names() string {
	var list []string
	for _, s := range scenarios() {
		list = append(list, s.name)
	}
	return strings.Join(list, ",")
}

// choose returns the scenarios of a list of names.
func choose(list string) (chosen []scenario, err error) {
	for name := range strings.SplitSeq(list, ",") {
		i := slices.IndexFunc(scenarios(), func(s scenario) bool { return s.name == strings.TrimSpace(name) })
		if i < 0 {
			return nil, fmt.Errorf("no scenario %q: there are %s", name, names())
		}
		chosen = append(chosen, scenarios()[i])
	}
	return chosen, nil
}

func newResult(j job, o options) *Result {
	return &Result{Scenario: j.name, Pass: j.pass, Quick: o.quick, Began: time.Now(), Machine: environment(o.root)}
}

func runChild(ctx context.Context, j job, o options) error {
	r := newResult(j, o)
	if o.profile != "" {
		stop, err := profile(o.profile, j.String())
		if err != nil {
			return err
		}
		defer stop()
	}
	others := watchOthers()
	if err := j.run(ctx, r, o); err != nil {
		r.fail(j.name, err)
	}
	r.Ended, r.Others = time.Now(), others()
	if err := r.write(o.dir); err != nil {
		return err
	}
	if len(r.Failed) > 0 {
		return errors.New(strings.Join(r.Failed, "; "))
	}
	return nil
}

// profile begins to profile this process; servers and agents are processes of their own and not in it.
func profile(dir, name string) (stop func(), err error) {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, err
	}
	f, err := os.Create(filepath.Join(dir, name+".cpu.pprof"))
	if err != nil {
		return nil, err
	}
	if err := pprof.StartCPUProfile(f); err != nil {
		return nil, err
	}
	return func() {
		pprof.StopCPUProfile()
		f.Close()
		if h, err := os.Create(filepath.Join(dir, name+".allocs.pprof")); err == nil {
			_ = pprof.Lookup("allocs").WriteTo(h, 0) // what can be had of it
			h.Close()
		}
	}, nil
}

var started = time.Now()

// progress prints what is being done.
func progress(format string, args ...any) {
	fmt.Printf("   %6.1fs %s\n", time.Since(started).Seconds(), fmt.Sprintf(format, args...))
}
