package main

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
)

// The subjects of the table remote/cost.
const (
	syncNewToken = "/v1/sync, a new token"
	checkCommand = "REVOKD.CHECK, a token seen before"
)

// costs measures the processor time of a node for a library's question, and for REVOKD.CHECK.
func costs(ctx context.Context, r *Result, c *cluster, redisAddr string, rounds int, slot time.Duration) error {
	tokens, err := mint(ctx, c, 1000)
	if err != nil {
		return err
	}
	commands := redis.NewClient(&redis.Options{Addr: redisAddr})
	defer commands.Close()
	post := poster(c.nodes[0].proc.URL, "/v1/sync", nil)
	var last struct {
		Run      string
		Position uint64
		Answers  []struct{ Verdict string }
	}
	sync := func(count int) func(_, i int) error {
		return func(_, i int) error {
			body := fmt.Appendf(nil, `{"run":"%s","position":%d,"tokens":[`, last.Run, last.Position)
			for j := range count {
				token := tokens[(i*count+j)%len(tokens)]
				body = fmt.Appendf(body, `{"signed":"%s"},`, token[:strings.LastIndexByte(token, '.')])
			}
			err := post(append(body[:len(body)-1], "]}"...), &last)
			return rightly(len(last.Answers) != count || last.Answers[0].Verdict != "active", false, err)
		}
	}
	list := []caller{
		{checkCommand, 1, func(_, i int) error {
			answer, err := commands.Do(ctx, "REVOKD.CHECK", tokens[i%len(tokens)]).Result()
			verdict, _ := answer.(map[any]any)
			return rightly(verdict["verdict"] != "active", false, err)
		}},
		{syncNewToken, 1, sync(1)},
		{"/v1/sync, each of 20 new tokens in a call", 20, sync(20)},
	}
	for i := range tokens { // the node verifies each token once
		if err := list[0].call(0, i); err != nil {
			return err
		}
	}
	const id = "remote/cost"
	r.table(Table{
		ID: id, Title: "Processor time of the node for one token, with one caller",
		Reference: checkCommand, Ratio: "cpu",
		Note: "REVOKD.CHECK remembers verified tokens. /v1/sync remembers none, and verifies no signature.",
	})
	for range rounds {
		for _, way := range list {
			before := cpuTime(c.pids()...)
			m := closedLoop(slot, 1, way.call)
			used := cpuTime(c.pids()...) - before
			if m.failed > 0 {
				return fmt.Errorf("%s: %w", way.name, m.err)
			}
			judged := float64(m.latency.TotalCount()) * float64(way.batch)
			r.add(id, way.name, "cpu", "us", in("us", int64(used))/judged, nil)
		}
	}
	return ctx.Err()
}
