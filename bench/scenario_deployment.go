package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"time"
)

const (
	beforeStart = revokdName + ", revocations before"
	duringStart = revokdName + ", revocations meanwhile"
	// startTimeout bounds the start of replicas that all load a large store on one core.
	startTimeout = 3 * time.Minute
)

func deploymentTable(count int) string {
	return fmt.Sprintf("%s replicas start at once, 1 M revocations", grouped(count))
}

// measureDeployment times revocations while replicas start. The nodes have a core of their own.
func measureDeployment(ctx context.Context, r *rig) error {
	nodesCore, otherCores, err := splitCores()
	if err != nil {
		return err
	}
	cluster, err := r.startSecureCluster(ctx, "taskset", "-c", nodesCore)
	if err != nil {
		return err
	}
	if err := r.fillSecureCluster(ctx, cluster, r.scaled(largeStore)); err != nil {
		return err
	}

	// The processes of the crowd inherit the cores of this one.
	pin := exec.CommandContext(ctx, "taskset", "-a", "-p", "-c", otherCores, strconv.Itoa(os.Getpid()))
	if out, err := pin.CombinedOutput(); err != nil {
		return fmt.Errorf("taskset: %w: %s", err, lastLines(string(out)))
	}
	w, err := r.openWriter(ctx, cluster.url)
	if err != nil {
		return err
	}
	c, err := r.startCrowd(r.crowdSizes(fewReplicas)[0])
	if err != nil {
		return err
	}

	table := deploymentTable(c.size)
	fmt.Println("   " + table)
	stop := steadyWrites(calmRate, w.revoke)
	rest(ctx, r.shortened(5*time.Second)) // for the calls without a deployment
	r.addCalls(table, beforeStart, stop())

	stop, began := steadyWrites(calmRate, w.revoke), time.Now()
	counts, err := c.tell(ctx, order{Verb: rushVerb, Target: target{Addr: cluster.url}})
	took := time.Since(began)
	r.addCalls(table, duringStart, stop())
	r.add(table, oneSecondName, slowest, 1)
	if err != nil {
		return err
	}
	r.add(table, "all replicas", complete, took.Seconds())
	r.add(table, "all replicas", refusedChecks, float64(counts.Refused))
	return nil
}

func (r *rig) addCalls(table, subject string, c calls) {
	r.add(table, subject, failedWrites, float64(c.failed))
	r.add(table, subject, p50, quantile(c.latencies, 50).Seconds())
	r.add(table, subject, slowest, slices.Max(c.latencies).Seconds())
}

// fillSecureCluster fills the first node with revoked tokens, and returns when all nodes have them.
func (r *rig) fillSecureCluster(ctx context.Context, c *secureCluster, count int) error {
	cycle := firstShapes(1)
	if err := r.fillAndStop(ctx, c.nodes[0], count, cycle); err != nil {
		return err
	}
	if err := c.start(ctx, c.nodes[0]); err != nil {
		return err
	}
	return allAtOnce(len(c.nodes), func(i int) error {
		return until(ctx, func() error { return c.nodes[i].holds(count, cycle) })
	})
}
