package main

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
)

// prepareAll returns, by scenario, the command that was built for it, or why it cannot run.
func prepareAll(ctx context.Context, chosen []scenario, o options, tmp string) (map[string]string, map[string]error) {
	builds := map[string]func() (string, error){} // several scenarios need each
	for _, l := range libraries {
		builds[l.name] = sync.OnceValues(func() (string, error) { return l.build(ctx, o.root) })
	}

	commands, broken := map[string]string{}, map[string]error{}
	var wg sync.WaitGroup
	var mu sync.Mutex
	for _, s := range chosen {
		wg.Go(func() {
			command, err := prepare(ctx, o.root, tmp, s.name, builds)
			mu.Lock()
			defer mu.Unlock()
			commands[s.name], broken[s.name] = command, err
		})
	}
	wg.Wait()
	return commands, broken
}

func prepare(ctx context.Context, root, tmp, name string, builds map[string]func() (string, error)) (string, error) {
	switch name {
	case "loss":
		return "", cmp.Or(installed("redis-server"), canDropPackets(ctx))
	case "slowdisk":
		return "", cmp.Or(installed("redis-server"), canDelayFsync(ctx, tmp))
	case "deployment":
		_, _, err := splitCores()
		return "", cmp.Or(err, installed("taskset"))
	case "release":
		return buildPrevious(ctx, root, tmp)
	case neighboursScenario:
		return prepareNeighbours(root, builds)
	case "herd", "uncleared":
		var workers []string
		for _, l := range libraries {
			command, err := builds[l.name]()
			if err != nil {
				return "", err
			}
			workers = append(workers, workerOf(command))
		}
		return strings.Join(workers, "\n"), nil
	}
	if build, ok := builds[strings.TrimSuffix(name, fleetSuffix)]; ok {
		return build()
	}
	return "", nil
}

// build runs "check bench" of the library, which builds bench/libraries/NAME and prints its commands.
func (l library) build(ctx context.Context, root string) (string, error) {
	if err := installed(l.tools...); err != nil {
		return "", err
	}
	fmt.Println("== building the library and the application for", l.name)
	var stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, filepath.Join(root, "libraries", l.name, "check"), "bench")
	cmd.Dir, cmd.Stderr = root, &stderr
	out, err := cmd.Output()
	command := strings.TrimSpace(string(out))
	if err != nil || command == "" {
		return "", fmt.Errorf("libraries/%s/check bench: %v: %s", l.name, err, lastLines(stderr.String()))
	}
	return command, nil
}
