package main

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/revokd/revokd/cluster/replication"
)

const (
	fewReplicas, manyReplicas, mostReplicas = 100, 1000, 3000
	// Revocations a second.
	calmRate, busyRate = 10, 200
	// firstRebalance is how long after their start Go clients have all looked for a nearer node, on new connections.
	firstRebalance = 20 * time.Second
)

// transport is how followers and writers reach their servers.
type transport string

const (
	withTLS    transport = "tls"
	withoutTLS transport = "plain"
)

// suffix ends the titles of tables.
func (t transport) suffix() string {
	if t == withoutTLS {
		return ", without TLS"
	}
	return ""
}

func (t transport) replicasTable(count, perSecond int) string {
	return fmt.Sprintf("A revocation to %s replicas, %d revocations/s%s", grouped(count), perSecond, t.suffix())
}

func (t transport) logoutTable(count int) string {
	return fmt.Sprintf("A logout that waits for %s replicas%s", grouped(count), t.suffix())
}

func (t transport) idleTable(count int) string {
	return fmt.Sprintf("One of %s idle replicas, for a second%s", grouped(count), t.suffix())
}

func (t transport) firstRevocationTable(count int) string {
	return fmt.Sprintf("The first revocation after the first checks of %s replicas%s", grouped(count), t.suffix())
}

// crowdSizes returns the usual numbers of replicas, unless the options ask for another.
func (r *rig) crowdSizes(usual ...int) []int {
	switch {
	case r.replicas > 0:
		return []int{r.replicas}
	case r.quick:
		return []int{20}
	}
	return usual
}

// shortened returns a span of time, which is shorter in a quick run.
func (r *rig) shortened(d time.Duration) time.Duration {
	if r.quick {
		return d / 4
	}
	return d
}

// followed are servers that a crowd can follow. They lack a kind of write if its function is nil.
type followed struct {
	target
	pids   []int
	revoke func(id string) error
	logout func() error // returns when all followers have it
}

// crowdKeys are the names of the contenders in the flag -crowd.
var crowdKeys = map[string]string{revokdName: "go", pollsName: "polls", redisName: "redis", floorName: "floor"}

func measureReplicas(ctx context.Context, r *rig) error {
	count := r.crowdSizes(manyReplicas)[0]
	if err := r.compareCrowds(ctx, count, withoutTLS, revokdName, floorName, redisName); err != nil {
		return err
	}
	r.add(withTLS.idleTable(count), memoryLimitName, replicaMemory, 50<<10)
	return r.compareCrowds(ctx, count, withTLS, revokdName, floorName, redisName, pollsName)
}

func measureScale(ctx context.Context, r *rig) error {
	for _, count := range r.crowdSizes(fewReplicas, mostReplicas) {
		if err := r.compareCrowds(ctx, count, withTLS, revokdName, floorName, redisName); err != nil {
			return err
		}
	}
	return nil
}

// compareCrowds runs one contender after the other, because even idle followers take CPU time.
func (r *rig) compareCrowds(ctx context.Context, count int, over transport, names ...string) error {
	chosen, err := regexp.Compile(r.crowd)
	if err != nil {
		return err
	}

	for _, name := range names {
		key := crowdKeys[name] + "/" + string(over)
		if !chosen.MatchString(key) {
			continue
		}
		fmt.Printf("   %d followers: %s\n", count, key)
		if err := r.scope(func(r *rig) error { return r.measureCrowd(ctx, name, over, count) }); err != nil {
			return fmt.Errorf("%d followers: %s: %w", count, key, err)
		}
	}
	return nil
}

func (r *rig) startFollowed(ctx context.Context, name string, over transport) (followed, error) {
	switch name {
	case redisName:
		return r.startPublisher(ctx, over)
	case floorName:
		return r.startFloor(ctx, over)
	}

	nodes, url, err := r.startThreeNodes(ctx, over)
	if err != nil {
		return followed{}, err
	}
	w, err := r.openWriter(ctx, url)
	return followed{target{Name: name, Addr: url}, pidsOf(nodes), w.revoke, w.logout}, err
}

func (r *rig) startThreeNodes(ctx context.Context, over transport) (nodes []*node, url string, err error) {
	if over == withTLS {
		c, err := r.startSecureCluster(ctx)
		if err != nil {
			return nil, "", err
		}
		rest(ctx, replication.LeaseWait) // after a change of the voters, writes wait that long
		return c.nodes, c.url, nil
	}

	nodes, err = r.startCluster(ctx, 3)
	return nodes, "http://" + strings.Join(distinct(nodes, func(n *node) string { return n.addr }), ","), err
}

// audience is a crowd with its servers.
type audience struct {
	*crowd
	servers followed
	over    transport
	idle    usage // of a second
}

// usage is CPU time in seconds.
type usage struct{ servers, clients float64 }

// meter returns a function that tells what was used since, less the cost of idling, and in how many seconds.
func (a *audience) meter() func() (usage, float64) {
	began, servers, clients := time.Now(), cpuTime(a.servers.pids), cpuTime(a.pids())
	return func() (usage, float64) {
		took := time.Since(began).Seconds()
		return usage{
			max(0, (cpuTime(a.servers.pids)-servers).Seconds()-took*a.idle.servers),
			max(0, (cpuTime(a.pids())-clients).Seconds()-took*a.idle.clients),
		}, took
	}
}

func (r *rig) measureCrowd(ctx context.Context, name string, over transport, count int) error {
	servers, err := r.startFollowed(ctx, name, over)
	if err != nil {
		return err
	}
	empty, err := residentSum(servers.pids)
	if err != nil {
		return err
	}
	c, err := r.openCrowd(ctx, count, servers.target)
	if err != nil {
		return err
	}
	a, opened := &audience{crowd: c, servers: servers, over: over}, time.Now()

	if servers.revoke != nil {
		if err := r.measureFirstRevocation(ctx, a); err != nil {
			return err
		}
	}

	// The work of the start is not that of idling. For Go clients, about 10 s without a health check follow.
	rest(ctx, time.Second)
	if name == revokdName {
		rest(ctx, r.shortened(firstRebalance)-time.Since(opened))
	}
	if err := r.measureIdle(ctx, a, empty); err != nil {
		return err
	}
	return r.measureCrowdWrites(ctx, a)
}

func (r *rig) measureCrowdWrites(ctx context.Context, a *audience) error {
	if a.servers.logout != nil {
		err := r.takeTurns(ctx, a.over.logoutTable(a.size), 3, time.Second, contender{a.servers.Name, a.logOut})
		if err != nil || a.servers.revoke == nil {
			return err
		}
	}

	calm, busy := a.over.replicasTable(a.size, calmRate), a.over.replicasTable(a.size, busyRate)
	if err := r.takeTurns(ctx, calm, 3, time.Second, a.atRate(ctx, calmRate)); err != nil {
		return err
	}
	// One short round, because either side may fall far behind.
	return r.takeTurns(ctx, busy, 1, time.Second, a.atRate(ctx, busyRate))
}

func residentSum(pids []int) (sum int, err error) {
	for _, pid := range pids {
		n, err := residentBytes(pid)
		if err != nil {
			return 0, err
		}
		sum += n
	}
	return sum, nil
}

// measureFirstRevocation lets all replicas make their first checks, of which they tell the nodes, and revokes at once.
func (r *rig) measureFirstRevocation(ctx context.Context, a *audience) error {
	if _, err := a.tell(ctx, order{Verb: checkVerb}); err != nil {
		return err
	}
	s, err := a.propagate(ctx, 1, 1000) // one that is due in a millisecond
	if err != nil {
		return fmt.Errorf("the first revocation: %w", err)
	}

	if a.servers.Name != pollsName { // they make no checks
		r.add(a.over.firstRevocationTable(a.size), a.servers.Name, lastReplica, s.latencies[0].Seconds())
		r.add(a.over.firstRevocationTable(a.size), a.servers.Name, ack, s.values[ack])
	}
	return nil
}

// measureIdle also sets a.idle. empty is the servers' memory without followers.
func (r *rig) measureIdle(ctx context.Context, a *audience, empty int) error {
	table, name, count := a.over.idleTable(a.size), a.servers.Name, float64(a.size)
	fmt.Println("   " + table)
	before, err := a.tell(ctx, order{Verb: countVerb})
	if err != nil {
		return err
	}
	read := a.meter()
	rest(ctx, r.shortened(3*time.Second)) // whole seconds, so that each follower probes equally often
	used, took := read()
	idle := usage{used.servers / took, used.clients / took}
	if a.size < mostReplicas { // so many fill the cores, and under load do less of what they do when idle
		a.idle = idle
	}

	full, err1 := residentSum(a.servers.pids)
	after, err2 := a.tell(ctx, order{Verb: countVerb})
	if err := errors.Join(err1, err2); err != nil {
		return err
	}
	r.add(table, name, serversCPU, idle.servers/count)
	r.add(table, name, clientsCPU, idle.clients/count)
	r.add(table, name, replicaMemory, float64(max(0, full-empty))/count)
	if name == revokdName { // more than a few show that the replicas were not idle
		r.add(table, name, dialsOfEach, float64(after.Dials-before.Dials)/took/count)
	}
	return nil
}

// logOut times the calls of logouts at the calm rate.
func (a *audience) logOut(span time.Duration) (sample, error) {
	count, read := max(1, int(calmRate*span.Seconds())), a.meter()
	returned := make([]time.Time, count)
	due, err := openLoop(count, calmRate, func(i int) error {
		err := a.servers.logout()
		returned[i] = time.Now()
		return err
	})

	used, _ := read()
	s := sample{values: map[metric]float64{
		serversCPU: used.servers / float64(count), clientsCPU: used.clients / float64(count),
	}}
	for i := range due {
		s.latencies = append(s.latencies, returned[i].Sub(due[i]))
	}
	return s, err
}

func (a *audience) atRate(ctx context.Context, perSecond int) contender {
	return contender{a.servers.Name, func(span time.Duration) (sample, error) {
		return a.propagate(ctx, max(1, int(float64(perSecond)*span.Seconds())), perSecond)
	}}
}

// propagate makes count revocations at a fixed rate. It times the last one and about ten a second, because each costs
// every replica a registration and a callback.
func (a *audience) propagate(ctx context.Context, count, perSecond int) (s sample, err error) {
	ids, timed := make([]string, count), []string(nil)
	isTimed := func(i int) bool { return (count-1-i)%max(1, perSecond/calmRate) == 0 }
	for i := range ids {
		ids[i] = newID()
		if isTimed(i) {
			timed = append(timed, ids[i])
		}
	}
	if err := a.expect(ctx, timed...); err != nil {
		return s, err
	}

	acked, read := make([]time.Time, count), a.meter()
	due, err := openLoop(count, perSecond, func(i int) error {
		err := a.servers.revoke(ids[i])
		acked[i] = time.Now()
		return err
	})
	if err != nil {
		return s, err
	}

	var acks []time.Duration
	var sent []time.Time
	for i := range due {
		acks = append(acks, acked[i].Sub(due[i]))
		if isTimed(i) {
			sent = append(sent, due[i])
		}
	}
	if s.latencies, err = a.latencies(ctx, sent...); err != nil {
		return s, err
	}
	if slices.Contains(s.latencies, never) {
		return s, fmt.Errorf("a follower lacks a revocation after %s", arrivalTimeout)
	}

	rest(ctx, 100*time.Millisecond) // what followers send in return to the last revocation counts too
	used, _ := read()
	s.values = map[metric]float64{
		slowest: slices.Max(s.latencies).Seconds(), ack: quantile(acks, 50).Seconds(),
		serversCPU: used.servers / float64(count), clientsCPU: used.clients / float64(count),
	}
	return s, nil
}
