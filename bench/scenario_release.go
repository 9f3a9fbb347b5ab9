package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"
)

const (
	previousName = "the previous release"
	slowRelease  = slowPropagation + " spread over all nodes"
	fastRelease  = fastPropagation + " spread over all nodes"
)

func logoutsTable(callers int) string {
	return "Logouts with 3 nodes and 3 replicas, " + counted(callers, "caller")
}

// buildPrevious builds the commit that .ci/promised names, and returns the path of the program.
func buildPrevious(ctx context.Context, root, tmp string) (string, error) {
	if err := installed("git", "tar"); err != nil {
		return "", err
	}
	promised, err := os.ReadFile(filepath.Join(root, ".ci", "promised"))
	if err != nil {
		return "", err
	}
	commit, archive := strings.TrimSpace(string(promised)), filepath.Join(tmp, "previous.tar")
	_, err = loopback.run(ctx, "", "git", "-C", root, "archive", "--prefix=previous/", "-o", archive, commit)
	if err != nil {
		return "", fmt.Errorf("commit %.12s is %w: %w", commit, errMissing, err)
	}
	if _, err := loopback.run(ctx, "", "tar", "-C", tmp, "-xf", archive); err != nil {
		return "", err
	}
	tree := filepath.Join(tmp, "previous")
	return buildRevokd(ctx, options{root: tree}, tree)
}

// measureRelease compares two clusters that differ only in their program. Both have today's Go client.
func measureRelease(ctx context.Context, r *rig) error {
	today, err := r.startRevokd(ctx, 3)
	if err != nil {
		return err
	}
	return r.scope(func(r *rig) error {
		r.program = r.command
		previous, err := r.startRevokd(ctx, 3)
		if err != nil {
			return err
		}
		previous.name = previousName
		systems := []*system{today, previous}
		for _, callers := range []int{1, manyCallers} {
			var list []contender
			for _, s := range systems {
				logOut := func(int) error { return s.logOut(ctx, newToken()) }
				list = append(list, contender{s.name, closedLoop(callers, logOut)})
			}
			if err := r.takeTurns(ctx, logoutsTable(callers), 15, 350*time.Millisecond, list...); err != nil {
				return err
			}
		}
		if err := r.takeTurns(ctx, slowRelease, 7, time.Second, atRate(ctx, systems, 20)...); err != nil {
			return err
		}
		// Long turns, because a node that has been idle may gossip a burst before it reaches its rate limit.
		return r.takeTurns(ctx, fastRelease, 7, 3*time.Second, atRate(ctx, systems, 1000)...)
	})
}
