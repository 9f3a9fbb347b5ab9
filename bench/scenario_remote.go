package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"
)

func remoteTable(callers int) string {
	return "A check over the network, " + counted(callers, "caller")
}

// measureRemote posts whole tokens as JSON with net/http, beside EXISTS of their ids with go-redis.
func measureRemote(ctx context.Context, r *rig) error {
	n, redis, err := r.startDenylists(ctx)
	if err != nil {
		return err
	}
	var ids, tokens []string
	for range 1000 {
		l := newLogin()
		ids, tokens = append(ids, l[0]), append(tokens, l.token())
	}
	check := func(int) error {
		var answer struct{ Verdict string }
		err := n.call("RevocationService/Check", map[string]string{"token": tokens[rand.IntN(len(tokens))]}, &answer)
		if err == nil && answer.Verdict != "VERDICT_ACTIVE" {
			err = fmt.Errorf("%w: %s", errNotActive, answer.Verdict)
		}
		return err
	}
	exists := func(int) error {
		found, err := redis.Exists(ctx, ids[rand.IntN(len(ids))]).Result()
		if found > 0 {
			return errNotActive
		}
		return err
	}
	for _, callers := range []int{manyCallers, 1} {
		if err := r.takeTurns(ctx, remoteTable(callers), 5, 150*time.Millisecond,
			contender{revokdName, closedLoop(callers, check)},
			contender{redisName, closedLoop(callers, exists)}); err != nil {
			return err
		}
	}
	return nil
}
