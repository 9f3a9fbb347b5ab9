package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const (
	neighboursScenario = "neighbours"

	sickTable      = "Logouts beside a sick neighbour"
	killsTable     = "Logouts while 20 old instances are killed, one every 5 s"
	distantTable   = "Logouts beside a healthy neighbour"
	holdersTable   = "Healthy processes beside the neighbours"
	worstSickTable = "Beside the worst sick neighbour"
	worstKillTable = "In the worst deployment"

	aloneName = "no neighbour"
)

const (
	logoutsPerSecond = 5
	// killEvery is the pace of a crash loop and of a deployment.
	killEvery = 5 * time.Second
	// waveSize is the number of neighbours whose clusters run side by side, on two cores.
	waveSize = 9
)

// neighbour is what runs beside the healthy processes of a cluster.
type neighbour struct {
	table, name string
	kind        string // of its processes: a library's language, goKind or sidecarKind; empty if it has none
	balanced    bool   // all processes reach the nodes through HAProxy
	act         func(context.Context, *site) error
}

// neighbours are ordered so that the two waves take about the same CPU time.
var neighbours = []neighbour{
	{sickTable, "a Go process that is stopped for 8 of 9 s", goKind, false, freeze(1, time.Second, 8*time.Second)},
	{sickTable, "a Go process that is killed every 5 s", goKind, false, crashLoop},
	{sickTable, "a Node.js process that is killed every 5 s", nodeLibrary.language, false, crashLoop},
	{sickTable, "a Java process that is killed every 5 s", javaLibrary.language, false, crashLoop},
	{sickTable, "three Go functions that are frozen between requests", goKind, false, functions},
	{sickTable, "three Node.js functions that are frozen between requests", nodeLibrary.language, false, functions},
	{sickTable, "a Node.js worker whose tasks block its loop for 1 s", nodeLibrary.language, false, tasks("block")},
	{sickTable, "a sidecar that is killed every 5 s", sidecarKind, false, crashLoop},
	{killsTable, "a deployment in Go", goKind, false, deploy},

	{sickTable, "a Python process that is killed every 5 s", pythonLibrary.language, false, crashLoop},
	{sickTable, "forked Python jobs that end with `os._exit`", pythonLibrary.language, false, tasks("fork")},
	{sickTable, "a `reader` that asks for a lease under a new id twice a second", "", false, neverConfirm(true)},
	{sickTable, "a `reader` that renews its lease and confirms nothing", "", false, neverConfirm(false)},
	{sickTable, "three frozen Go functions, behind HAProxy", goKind, true, functions},
	{sickTable, "a Node.js process that is killed every 5 s, behind HAProxy", nodeLibrary.language, true, crashLoop},
	{killsTable, "a deployment in Node.js, behind HAProxy", nodeLibrary.language, true, deploy},
	{distantTable, "a Node.js process with a round trip of 150 ms", nodeLibrary.language, false, stayFar},
}

// timeline returns for how long logouts do not count yet, and for how long they then do.
func (r *rig) timeline(n neighbour) (settle, span time.Duration) {
	switch {
	case r.quick:
		return killEvery, 2 * killEvery
	case n.table == killsTable:
		return time.Minute, 20 * killEvery
	}
	return time.Minute, 5 * time.Minute
}

// outcome is what was measured in one cluster.
type outcome struct {
	neighbour
	latencies []time.Duration // of the logouts that count
	alone     time.Duration   // the median of the cluster without a neighbour, in the same wave
	failed    atomic.Int64
	holders   []*healthy
}

// healthy is a process that checks each token before and after its logout, and a good token as often.
type healthy struct {
	*holder
	hits, accepted, refused atomic.Int64
}

func (o *outcome) median() time.Duration { return quantile(o.latencies, 50) }

func (o *outcome) slowShare() float64 {
	slow := slices.DeleteFunc(slices.Clone(o.latencies), func(d time.Duration) bool { return d <= time.Second })
	return float64(len(slow)) / float64(len(o.latencies))
}

// measureNeighbours gives each neighbour a cluster of its own. One that fails does not stop the others.
func measureNeighbours(ctx context.Context, r *rig) error {
	only, err := regexp.Compile(r.crowd)
	if err != nil {
		return err
	}
	chosen := slices.DeleteFunc(slices.Clone(neighbours), func(n neighbour) bool {
		lacks := !r.neighbourTools().suffice(n)
		if lacks {
			fmt.Println("   left out, because a program is missing:", n.name)
		}
		return lacks || !only.MatchString(n.name)
	})

	var all []*outcome
	for wave := range slices.Chunk(chosen, waveSize) {
		outcomes, failure := r.measureWave(ctx, wave)
		all, err = append(all, outcomes...), errors.Join(err, failure)
	}
	return errors.Join(err, r.addOutcomes(all))
}

// measureWave returns the outcomes of the neighbours that have not failed.
func (r *rig) measureWave(ctx context.Context, wave []neighbour) (outcomes []*outcome, err error) {
	// A balancer has a cost of its own, so its clusters are compared with one that has a balancer too.
	idle := func(context.Context, *site) error { return nil }
	baselines := []neighbour{{name: aloneName, act: idle}}
	if slices.ContainsFunc(wave, func(n neighbour) bool { return n.balanced }) {
		baselines = append(baselines, neighbour{name: aloneName + ", behind HAProxy", balanced: true, act: idle})
	}
	wave = slices.Concat(baselines, wave)
	all, failures := make([]*outcome, len(wave)), make([]error, len(wave))
	var wg sync.WaitGroup
	for i, n := range wave {
		fmt.Println("   " + n.name)
		all[i] = &outcome{neighbour: n}
		wg.Go(func() {
			if err := r.scope(func(r *rig) error { return all[i].measure(ctx, r) }); err != nil {
				failures[i] = fmt.Errorf("%s: %w", n.name, err)
			}
		})
		rest(ctx, time.Second) // so that the starts do not fill the cores
	}
	wg.Wait()

	for i, o := range all {
		baseline := slices.IndexFunc(baselines, func(n neighbour) bool { return n.balanced == o.balanced })
		if i >= len(baselines) && failures[baseline] == nil && failures[i] == nil {
			o.alone = all[baseline].median()
			outcomes = append(outcomes, o)
		}
	}
	return outcomes, errors.Join(failures...)
}

func (o *outcome) measure(ctx context.Context, r *rig) error {
	s, err := r.startSite(ctx, o.neighbour)
	if err != nil {
		return err
	}
	w, err := r.openWriter(ctx, s.url)
	if err != nil {
		return err
	}
	if o.holders, err = s.startHealthy(ctx); err != nil {
		return err
	}

	settle, span := r.timeline(o.neighbour)
	s.from, s.span = time.Now().Add(settle), span
	acting, stop := context.WithCancel(ctx)
	acted := make(chan error)
	go func() { acted <- o.act(acting, s) }()

	first := int(settle.Seconds()) * logoutsPerSecond
	latencies := make([]time.Duration, first+int(span.Seconds())*logoutsPerSecond)
	_, err = openLoop(len(latencies), logoutsPerSecond, func(i int) (err error) {
		time.Sleep(rand.N(time.Second / logoutsPerSecond)) // or two clusters could collide at each logout
		latencies[i], err = o.logOut(w, s.good, i >= first)
		return cmp.Or(err, ctx.Err())
	})
	o.latencies = latencies[first:]
	stop()
	if err := errors.Join(err, <-acted); err != nil {
		return err
	}
	if o.kind != "" && !s.served.Load() {
		return errors.New("the neighbour has accepted no good token")
	}
	return nil
}

// logOut times one logout. The healthy processes see its token first, so that a library has a verdict to forget.
func (o *outcome) logOut(w writer, good login, counts bool) (time.Duration, error) {
	l := newLogin()
	if err := allAtOnce(len(o.holders), func(i int) error {
		h := o.holders[i]
		hit, err1 := h.hit(good)
		if hit && counts {
			h.hits.Add(1)
		}
		ok, err2 := h.accepts(l)
		if !ok {
			h.refused.Add(1)
		}
		return cmp.Or(err1, err2)
	}); err != nil {
		return 0, err
	}

	ctx, cancel := context.WithTimeout(w.ctx, writeTimeout)
	defer cancel()
	token, began := l.token(), time.Now()
	if _, err := w.client.Logout(ctx, token); err != nil {
		o.failed.Add(1)
		return never, nil
	}
	took := time.Since(began)

	return took, allAtOnce(len(o.holders), func(i int) error {
		ok, err := o.holders[i].accepts(l)
		if ok {
			o.holders[i].accepted.Add(1)
		}
		return err
	})
}

// addOutcomes adds all figures, and the worst ones again for the goals. It fails if a revoked token was accepted.
func (r *result) addOutcomes(all []*outcome) (err error) {
	slow, least := map[string]float64{}, 1.0
	var slowed *outcome // whose median has grown most
	growth := func(o *outcome) float64 { return o.median().Seconds() / o.alone.Seconds() }
	for _, o := range all {
		r.add(o.table, o.name, overSecond, o.slowShare())
		r.add(o.table, o.name, p50, o.median().Seconds())
		r.add(o.table, o.name, p50Alone, o.alone.Seconds())
		r.add(o.table, o.name, slowest, slices.Max(o.latencies).Seconds())
		r.add(o.table, o.name, failedWrites, float64(o.failed.Load()))
		slow[o.table] = max(slow[o.table], o.slowShare())
		// A reader that never confirms may add a short lease to each logout.
		if o.table == sickTable && o.kind != "" && (slowed == nil || growth(o) > growth(slowed)) {
			slowed = o
		}

		for _, h := range o.holders {
			subject, share := o.name+": "+h.name, float64(h.hits.Load())/float64(len(o.latencies))
			r.add(holdersTable, subject, fromMemory, share)
			r.add(holdersTable, subject, lateTokens, float64(h.accepted.Load()))
			r.add(holdersTable, subject, refusedChecks, float64(h.refused.Load()))
			if o.table != distantTable {
				least = min(least, share)
			}
			if h.accepted.Load() > 0 {
				err = errors.Join(err, fmt.Errorf("%s has accepted a token after its logout", subject))
			}
		}
	}

	addPair := func(w row, own, other float64) {
		r.add(w.table, w.own, w.metric, own)
		r.add(w.table, w.other, w.metric, other)
	}
	if share, ok := slow[sickTable]; ok {
		addPair(slowLogoutsRow, share, 0.01)
		addPair(fromMemoryRow, least, 1)
	}
	if slowed != nil {
		addPair(slowedMedianRow, slowed.median().Seconds(), slowed.alone.Seconds())
	}
	if share, ok := slow[killsTable]; ok {
		addPair(slowDeploymentRow, share, 0.01)
	}
	return err
}
