// Command bench measures revokd beside what a user would take instead, and writes a report. See README.md.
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
	"slices"
	"strings"
	"syscall"
)

// scenario is a group of figures. Each run of it is a new process, with new servers.
type scenario struct {
	name    string
	measure func(context.Context, *rig) error
	seconds int  // of one run on two idle cores
	once    bool // it is not repeated
}

var scenarios = []scenario{
	{"lookup", measureLookups(len(shapes)), 45, false},
	{"lookup-token", measureLookups(1), 35, false},
	{"bloom", measureBloom, 3, false},
	{"go", goApplication.measure, 30, false},
	{"python", pythonLibrary.measureRequests, 25, false},
	{"node", nodeLibrary.measureRequests, 30, false},
	{"java", javaLibrary.measureRequests, 60, false},
	{"python-fleet", pythonLibrary.measureFleet, 45, false},
	{"node-fleet", nodeLibrary.measureFleet, 70, false},
	{"java-fleet", javaLibrary.measureFleet, 70, false},
	{"uncleared", measureUncleared, 140, true},
	{"herd", measureHerds, 360, true},
	{"gateway", measureGateway, 5, false},
	{"remote", measureRemote, 12, false},
	{"staleness", measureStaleness, 13, false},
	{"outage", measureOutage, 38, false},
	{"propagation", measurePropagation, 47, false},
	{"loss", measureLoss, 175, false},
	{"release", measureRelease, 90, true},
	{"stress", measureStress, 15, false},
	{"replicas", measureReplicas, 140, false},
	{"scale", measureScale, 150, true},
	{"recovery", measureRecovery, 200, true},
	{"deployment", measureDeployment, 120, true},
	{neighboursScenario, measureNeighbours, 760, true},
	{"writes", measureWrites, 25, false},
	{"slowdisk", measureSlowDisk, 50, false},
	{"rotate", measureRotations, 7, false},
	{"footprint", measureFootprint, 40, false},
	{"growth", measureGrowth, 100, true},
	{"regions", measureRegions, 35, true},
	{"features", measureFeatures, 60, true},
}

// pageScenarios give all figures of the manual, and those of mainGoals. Three runs of them must fit into 25 minutes.
var pageScenarios = []string{
	"lookup", "python-fleet", "node-fleet", "java-fleet", "remote", "staleness", "replicas", "writes", "footprint",
}

// options of a benchmark.
type options struct {
	quick   bool
	runs    int
	out     string // directory of the results
	root    string // of the repository
	program string // revokd
	command string // what was built for the scenario: programs in other languages, or the previous release

	replicas int    // if not 0, the only number of replicas in the scenarios that have many
	crowd    string // a regular expression for the contenders of those in which many replicas follow, or for neighbours
}

func main() {
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run() error {
	var o options
	flag.BoolVar(&o.quick, "quick", false, "small sizes and one run: shows that everything works, not how fast it is")
	only := flag.String("scenario", "", "only these, separated by commas: "+scenarioNames())
	page := flag.Bool("page", false, "only the scenarios of the performance page")
	flag.IntVar(&o.runs, "runs", wholeRuns, "how often each scenario runs")
	flag.StringVar(&o.out, "out", "", "directory of the results, from the root of the repository; those of other "+
		"scenarios stay (default: "+published+" for a whole benchmark or -page, else a temporary one)")
	flag.StringVar(&o.program, "program", "", "measure this revokd, instead of building one")
	flag.IntVar(&o.replicas, "replicas", 0, "only this number of replicas in replicas, scale, recovery and deployment")
	flag.StringVar(&o.crowd, "crowd", "", "only the contenders of replicas and scale that match this regular "+
		"expression, of go, redis and floor, each with /tls or /plain, and polls/tls; or only such neighbours")
	publish := flag.Bool("publish", false, "measure nothing: write the report and the manual's figures from "+published)
	child := flag.Bool("child", false, "internal: run one scenario in this process, and write its result to -out")
	flag.StringVar(&o.command, "command", "", "internal: what was built for that scenario")
	serve := flag.Bool("serve", false, "internal: be the Go application")
	follow := flag.Bool("follow", false, "internal: be a process of a crowd")
	worker := flag.Bool("work", false, "internal: be the worker for Go")
	floor := flag.String("floor", "", "internal: be the bare server, on this address")
	flag.Parse()

	switch {
	case *serve:
		return serveApplications(flag.Args())
	case *follow:
		return obeyOrders(os.Stdin, os.Stdout)
	case *worker:
		return work(os.Stdin, os.Stdout)
	case *floor != "":
		return serveFloor(*floor)
	}
	if flag.NArg() > 0 || o.runs < 1 || o.replicas < 0 || *page && *only != "" {
		flag.Usage()
		return errors.New("invalid arguments")
	}
	names := cmp.Or(*only, scenarioNames())
	if *page {
		names = strings.Join(pageScenarios, ",")
	}
	chosen, err := choose(names)
	if err != nil {
		return err
	}

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if *child {
		return runChild(ctx, chosen[0], o)
	}

	if o.root, err = filepath.Abs(cmp.Or(firstLine("git", "rev-parse", "--show-toplevel"), "..")); err != nil {
		return err
	}
	if *publish {
		return publishFigures(o.root)
	}

	if o.quick {
		o.runs = 1
	}
	if o.out, err = resultsDir(o, *only == "" && !o.quick && o.replicas == 0 && o.crowd == ""); err != nil {
		return err
	}
	return runAll(ctx, chosen, o)
}

// resultsDir makes the directory for the results. A partial benchmark stays out of the published ones by default.
func resultsDir(o options, whole bool) (string, error) {
	if o.out == "" && !whole {
		return os.MkdirTemp("", "revokd-results")
	}
	dir := fromRoot(o.root, cmp.Or(o.out, published))
	return dir, os.MkdirAll(dir, 0o755)
}

func fromRoot(root, path string) string {
	if filepath.IsAbs(path) {
		return path
	}
	return filepath.Join(root, path)
}

func scenarioNames() string {
	var names []string
	for _, s := range scenarios {
		names = append(names, s.name)
	}
	return strings.Join(names, ",")
}

func choose(names string) (chosen []scenario, err error) {
	for name := range strings.SplitSeq(names, ",") {
		i := slices.IndexFunc(scenarios, func(s scenario) bool { return s.name == name })
		if i < 0 {
			return nil, fmt.Errorf("no scenario %q: there are %s", name, scenarioNames())
		}
		chosen = append(chosen, scenarios[i])
	}
	return chosen, nil
}
