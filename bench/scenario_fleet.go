package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"
)

// library is measured in an application, and in a fleet of workers. Its command has a line for each of the two.
type library struct {
	name        string   // of its scenario and of its directories
	tools       []string // that its build needs
	application application
	language    string
	inFlight    []int // of the tables about new tokens

	// A JIT compiler needs seconds in each process. So only the first workers of a fleet are warmed up in full, and
	// their CPU time stands for that of all. The others get the same traffic.
	timed  int
	warmUp int      // calls of each timed worker to its server
	noJIT  []string // flags that keep the optimizing compilers of the others from taking the cores
}

var (
	pythonLibrary = library{
		name: "python", tools: []string{"python3"}, application: pythonApplication, language: "Python",
		inFlight: []int{1}, timed: largeFleet, warmUp: shortWarmUp,
	}
	nodeLibrary = library{
		name: "node", tools: []string{"node", "npm"}, application: nodeApplication, language: "Node.js",
		inFlight: []int{16, 1}, timed: 3, warmUp: 8000, noJIT: []string{"--no-opt"},
	}
	javaLibrary = library{
		name: "java", tools: []string{"java", "mvn"}, application: javaApplication, language: "Java",
		inFlight: []int{1}, timed: 3, warmUp: 15_000, noJIT: []string{"-XX:TieredStopAtLevel=1"},
	}
	libraries = []library{pythonLibrary, nodeLibrary, javaLibrary}
)

// largeFleet is a number of processes.
const largeFleet = 32

// shortWarmUp is enough calls to load all code and open all connections.
const shortWarmUp = 30

// The traffic of a fleet, whatever its size.
const (
	fleetRate       = 1000 // checks a second
	fleetLogins     = 200  // in use
	checksPerLogout = 10 * requestsPerLogin
)

func (l library) fleetTable(processes int) string {
	return fmt.Sprintf("A check in %s: a fleet of %d", l.language, processes)
}

func (l library) newTokenTable(inFlight int) string {
	return fmt.Sprintf("A new token in %s: %d in flight", l.language, inFlight)
}

// workerOf returns the worker's line of a library's command.
func workerOf(command string) string {
	_, worker, _ := strings.Cut(command, "\n")
	return worker
}

func (l library) measure(ctx context.Context, r *rig) error {
	application, _, _ := strings.Cut(r.command, "\n")
	if err := r.scope(func(r *rig) error {
		r.command = application
		return l.application.measure(ctx, r)
	}); err != nil {
		return err
	}

	r.command = workerOf(r.command)
	return l.measureFleets(ctx, r)
}

// fleetSize returns a number of processes, which is smaller in a quick run.
func (r *rig) fleetSize() int {
	if r.quick {
		return 2
	}
	return largeFleet
}

func (l library) measureFleets(ctx context.Context, r *rig) error {
	sizes := []int{largeFleet, 8, 1} // falling, so that each worker warms up only once
	if r.quick {
		sizes = []int{r.fleetSize(), 1}
	}
	n, redis, err := r.startDenylists(ctx)
	if err != nil {
		return err
	}
	own, peer := nodeFleet(revokdName, n), redisFleet(ctx, redisName, redis)
	if err := l.startFleets(ctx, r, peer, own); err != nil {
		return err
	}

	for _, size := range sizes {
		own.shrink(size)
		peer.shrink(size)
		if err := l.measureFleet(ctx, r, l.fleetTable(size), peer, own); err != nil {
			return err
		}
	}

	if err := l.growHeaps(r, peer, own); err != nil {
		return err
	}
	for _, callers := range l.inFlight {
		err := r.compareFleets(ctx, l.newTokenTable(callers), newTokenSpan, newTokens(callers), peer, own)
		if err != nil {
			return err
		}
	}
	return nil
}

const newTokenSpan = 300 * time.Millisecond

// growHeaps fills the cache of each fleet's first worker, as in a service that has run for a while. Until then the
// kernel's work for new pages would count.
func (l library) growHeaps(r *rig, fleets ...*fleet) error {
	for _, f := range fleets {
		if _, err := newTokens(l.inFlight[0])(f, time.Duration(r.scaled(1500))*time.Millisecond, false); err != nil {
			return err
		}
	}
	return nil
}

// measureFleet compares fleets that cache with the peer, which calls Redis in each check.
func (l library) measureFleet(ctx context.Context, r *rig, table string, peer *fleet, caching ...*fleet) error {
	for _, f := range append([]*fleet{peer}, caching...) {
		if err := f.fillCaches(ctx); err != nil {
			return fmt.Errorf("%s: %w", f.name, err)
		}
	}
	span := checksPerLogout * time.Second / fleetRate
	if len(peer.workers) > 4*l.timed {
		span *= 2 // for enough checks in the timed workers
	}

	return r.countCalls(table, peer, caching, func() error {
		if err := r.compareFleets(ctx, table, span, spreadChecks, peer, caching...); err != nil {
			return err
		}

		// A filter errs for so few tokens that the timed turns often have none of them.
		for _, f := range caching {
			for i := 0; i < 8 && f.name == filterName; i++ {
				if err := f.fillCaches(ctx); err != nil {
					return err
				}
			}
		}
		return nil
	})
}

// countCalls adds the share of the checks that call a server during the traffic.
func (r *rig) countCalls(table string, peer *fleet, caching []*fleet, traffic func() error) error {
	// The metrics are not read between turns, where the node would collect their garbage on the clock.
	checks, before := map[*fleet]int{}, map[*fleet]float64{}
	for _, f := range caching {
		asked, err := f.asked()
		if err != nil {
			return err
		}
		checks[f], before[f] = f.checks, asked
	}
	if err := traffic(); err != nil {
		return err
	}

	for _, f := range caching {
		asked, err := f.asked()
		if err != nil {
			return err
		}
		r.add(table, f.name, uncached, (asked-before[f])/float64(f.checks-checks[f]))
	}
	r.add(table, peer.name, uncached, 1)
	return nil
}

func (r *rig) compareFleets(
	ctx context.Context, table string, span time.Duration, run load, peer *fleet, others ...*fleet,
) error {
	// A library works in the background, so only the peer can show what the lines alone cost.
	overhead, err := peer.overhead(run, span/5)
	if err != nil {
		return err
	}
	var list []contender
	for _, f := range slices.Concat(others, []*fleet{peer}) {
		list = append(list, contender{f.name, f.turn(run, overhead)})
	}
	return r.takeTurns(ctx, table, 5, span, list...)
}

// fleet is a server with its workers, and the users who are logged in.
type fleet struct {
	name    string // of the contender
	addr    string // of the server
	pid     int    // of the server
	revoke  func(login) error
	asked   func() (float64, error) // how many tokens the server has checked
	workers []*worker
	timed   int
	logins  []string
	checks  int
}

func nodeFleet(name string, n *node) *fleet {
	return &fleet{
		name: name, addr: n.addr, pid: n.proc.Pid(),
		revoke: func(l login) error {
			return n.call("RevocationService/Revoke", map[string]string{"token": l.token()}, new(struct{}))
		},
		asked: func() (float64, error) { return syncVerdicts("http://" + n.addr) },
	}
}

func redisFleet(ctx context.Context, name string, redis *redisServer) *fleet {
	return &fleet{
		name: name, addr: redis.addr, pid: redis.pid(),
		revoke: func(l login) error { return redis.Set(ctx, l[tokenShape], 1, lifetime).Err() },
		asked: func() (calls float64, err error) {
			stats := redis.InfoMap(ctx, "commandstats")
			_, err = fmt.Sscanf(stats.Item("Commandstats", "cmdstat_exists"), "calls=%g", &calls)
			return calls, cmp.Or(stats.Err(), err)
		},
	}
}

func (l library) startFleets(ctx context.Context, r *rig, fleets ...*fleet) error {
	for _, f := range fleets {
		f.workers, f.timed, f.logins = make([]*worker, r.fleetSize()), l.timed, newLogins(fleetLogins)
		r.onExit(func() { f.shrink(0) })
		if err := inParallel(ctx, len(f.workers), func(i int) (err error) {
			calls, flags := shortWarmUp, l.noJIT
			if i < l.timed && !r.quick {
				calls, flags = l.warmUp, nil
			}
			if f.workers[i], err = r.startWorker(flags); err != nil {
				return err
			}
			if err := f.workers[i].connect(ctx, f.name, f.addr); err != nil {
				return err
			}
			return f.workers[i].warmUp(calls, f.name)
		}); err != nil {
			return fmt.Errorf("%s: %w", f.name, err)
		}
	}
	return nil
}

func (f *fleet) shrink(size int) {
	for _, w := range f.workers[size:] {
		if w != nil {
			w.stop()
		}
	}
	f.workers = f.workers[:size]
}

// syncVerdicts returns how many tokens a node has checked for libraries.
func syncVerdicts(url string) (sum float64, err error) {
	res, err := httpClient.Get(url + "/metrics")
	if err != nil {
		return 0, err
	}
	defer res.Body.Close()

	text, err := io.ReadAll(res.Body)
	for line := range strings.Lines(string(text)) {
		if err == nil && strings.HasPrefix(line, "revokd_sync_verdicts_total{") {
			var count float64
			count, err = strconv.ParseFloat(strings.Fields(line)[1], 64)
			sum += count
		}
	}
	return sum, err
}
