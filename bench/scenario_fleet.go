package main

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"
)

// library is measured in an application, and in a fleet of workers. Its command has a line for each of the two.
type library struct {
	name        string   // of its scenario and of its directories
	tools       []string // that its build needs
	application application
	language    string
	inFlight    int // checks, while the CPU time of new tokens is measured

	// A JIT compiler needs seconds in each process. So only the first workers of a fleet are warmed up in full, and
	// their CPU time stands for that of all. The others get the same traffic.
	timed  int
	warmUp int      // calls of each timed worker to its server
	noJIT  []string // flags that keep the optimizing compilers of the others from taking the cores
}

var (
	pythonLibrary = library{
		name: "python", tools: []string{"python3"}, application: pythonApplication, language: "Python",
		inFlight: 1, timed: largeFleet, warmUp: shortWarmUp,
	}
	nodeLibrary = library{
		name: "node", tools: []string{"node", "npm"}, application: nodeApplication, language: "Node.js",
		inFlight: 16, timed: 3, warmUp: 8000, noJIT: []string{"--no-opt"},
	}
	javaLibrary = library{
		name: "java", tools: []string{"java", "mvn"}, application: javaApplication, language: "Java",
		inFlight: 1, timed: 3, warmUp: 15_000, noJIT: []string{"-XX:TieredStopAtLevel=1"},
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

// fleetSuffix ends the name of a library's scenario with a fleet.
const fleetSuffix = "-fleet"

func (l library) fleetTable(processes int) string {
	return fmt.Sprintf("A check in %s, with the traffic spread over %d processes", l.language, processes)
}

func (l library) newTokenTable() string { return "A new token in " + l.language + l.inFlightSuffix() }

func (l library) callTable() string {
	return "An unusual token in " + l.language + " that needs a call to a node" + l.inFlightSuffix()
}

func (l library) farTable() string { return "A new token in " + l.language + farSuffix }

func (l library) inFlightSuffix() string {
	if l.inFlight == 1 {
		return ""
	}
	return fmt.Sprintf(", %d checks at a time", l.inFlight)
}

// workerOf returns the worker's line of a library's command.
func workerOf(command string) string {
	_, worker, _ := strings.Cut(command, "\n")
	return worker
}

// forEachLibrary calls f in a scope whose command is the library's worker. That of r has a line for each library.
func (r *rig) forEachLibrary(f func(*rig, library) error) error {
	for i, command := range strings.Split(r.command, "\n") {
		if err := r.scope(func(r *rig) error {
			r.command = command
			return f(r, libraries[i])
		}); err != nil {
			return fmt.Errorf("%s: %w", libraries[i].language, err)
		}
	}
	return nil
}

// measureRequests measures the library in an application.
func (l library) measureRequests(ctx context.Context, r *rig) error {
	r.command, _, _ = strings.Cut(r.command, "\n")
	return l.application.measure(ctx, r)
}

// fleetSize returns a number of processes, which is smaller in a quick run.
func (r *rig) fleetSize() int {
	if r.quick {
		return 2
	}
	return largeFleet
}

// measureFleet compares the library with Redis at 1 M revocations: in a fleet, and then in one process of it.
func (l library) measureFleet(ctx context.Context, r *rig) error {
	r.command = workerOf(r.command)
	names := []string{redisName, revokdName} // the library starts last, because it stops following when it is idle
	if l.name == nodeLibrary.name {
		names = slices.Insert(names, 1, nodeRedisName)
	}
	fleets, err := r.startFleetServers(ctx, names...)
	if err != nil {
		return err
	}
	if err := l.startFleets(ctx, r, r.fleetSize(), fleets...); err != nil {
		return err
	}

	peer, own := fleets[0], fleets[len(fleets)-1]
	if err := l.compareSpread(ctx, r, l.fleetTable(r.fleetSize()), peer, fleets[1:]...); err != nil {
		return err
	}
	for _, f := range fleets {
		f.shrink(1)
	}

	if err := l.growHeaps(r, peer, own); err != nil {
		return err
	}
	if err := r.compareTokens(ctx, l.newTokenTable(), newTokens(l.inFlight), 0, peer, own); err != nil {
		return err
	}
	unusual := tokensFrom(futureTokens.logins, l.inFlight)
	if err := r.compareTokens(ctx, l.callTable(), unusual, futureTokens.warmUp, peer, own); err != nil {
		return err
	}
	return r.compareFar(ctx, l.farTable(), peer, own)
}

// startFleetServers returns fleets without workers. Each has a server of its own with 1 M revocations, because a
// logout wakes all that follow a server.
func (r *rig) startFleetServers(ctx context.Context, names ...string) (fleets []*fleet, err error) {
	rigs, fleets := make([]*rig, len(names)), make([]*fleet, len(names))
	for i := range rigs {
		if rigs[i], err = r.branch(); err != nil {
			return nil, err
		}
	}

	return fleets, allAtOnce(len(names), func(i int) error {
		if names[i] == redisName || names[i] == nodeRedisName {
			redis, err := rigs[i].filledRedis(ctx, r.scaled(largeStore))
			if err == nil {
				fleets[i] = redisFleet(ctx, names[i], redis)
			}
			return err
		}
		n, err := rigs[i].filledNode(ctx, r.scaled(largeStore), len(shapes))
		if err == nil {
			fleets[i] = nodeFleet(names[i], n)
		}
		return err
	})
}

const newTokenSpan = 300 * time.Millisecond

// growHeaps fills the cache of each fleet's first worker, as in a service that has run for a while. Until then the
// kernel's work for new pages would count.
func (l library) growHeaps(r *rig, fleets ...*fleet) error {
	for _, f := range fleets {
		if _, err := newTokens(l.inFlight)(f, time.Duration(r.scaled(1500))*time.Millisecond, false); err != nil {
			return err
		}
	}
	return nil
}

// compareSpread compares fleets that cache with the peer, which calls Redis in each check.
func (l library) compareSpread(ctx context.Context, r *rig, table string, peer *fleet, caching ...*fleet) error {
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
			for i := 0; i < 4 && loadsFilter(f.name); i++ {
				if err := f.fillCaches(ctx); err != nil {
					return err
				}
			}
		}
		return nil
	})
}

// compareTokens compares the CPU time of the fleets' first workers. The libraries first get the load for a while.
func (r *rig) compareTokens(
	ctx context.Context, table string, run load, warmUp time.Duration, peer *fleet, own ...*fleet,
) error {
	for _, f := range own {
		if _, err := run(f, r.shortened(warmUp), false); err != nil {
			return err
		}
	}
	return r.countCalls(table, peer, own, func() error {
		return r.compareFleets(ctx, table, newTokenSpan, run, peer, own...)
	})
}

// compareFar moves the first worker of each fleet away from its server, and times new tokens. The code stays compiled.
func (r *rig) compareFar(ctx context.Context, table string, peer *fleet, others ...*fleet) error {
	delay, err := r.delayFor(distance, peer.addr)
	if err != nil {
		return err
	}

	var list []contender
	var far string // in the end, the address of Redis
	for _, f := range append(others, peer) {
		if far, err = r.fixedRelay(f.addr, delay); err != nil {
			return err
		}
		if err := f.workers[0].connect(ctx, f.name, far); err != nil {
			return fmt.Errorf("%s: %w", f.name, err)
		}
		list = append(list, contender{f.name, f.workers[0].timeNewTokens})
	}

	pings, err := r.pinger(far)
	if err != nil {
		return err
	}
	briefly := func(span time.Duration) (sample, error) { return pings.turn(span / 5) }
	return r.takeTurns(ctx, table, 10, 150*time.Millisecond, append(list, contender{pings.name, briefly})...)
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
