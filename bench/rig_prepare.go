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

// libraryTools has what the application of a library needs, by the name of its scenario and of its directories.
var libraryTools = map[string][]string{"python": {"python3"}, "node": {"node", "npm"}, "java": {"java", "mvn"}}

// prepareAll returns, by scenario, the command that was built for it, or why it cannot run.
func prepareAll(ctx context.Context, chosen []scenario, o options, tmp string) (map[string]string, map[string]error) {
	commands, broken := map[string]string{}, map[string]error{}
	var wg sync.WaitGroup
	var mu sync.Mutex
	for _, s := range chosen {
		wg.Go(func() {
			command, err := prepare(ctx, o.root, tmp, s.name)
			mu.Lock()
			defer mu.Unlock()
			commands[s.name], broken[s.name] = command, err
		})
	}
	wg.Wait()
	return commands, broken
}

func prepare(ctx context.Context, root, tmp, name string) (command string, err error) {
	switch {
	case name == "loss":
		return "", cmp.Or(installed("redis-server"), canDropPackets(ctx))
	case name == "slowdisk":
		return "", cmp.Or(installed("redis-server"), canDelayFsync(ctx, tmp))
	case name == "release":
		return buildPrevious(ctx, root, tmp)
	case libraryTools[name] != nil:
		fmt.Println("== building the library and the application for", name)
		return buildApplication(ctx, root, name)
	}
	return "", nil
}

// buildApplication runs "check bench" of a library, which builds bench/libraries/NAME and prints its command.
func buildApplication(ctx context.Context, root, name string) (string, error) {
	if err := installed(libraryTools[name]...); err != nil {
		return "", err
	}
	var stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, filepath.Join(root, "libraries", name, "check"), "bench")
	cmd.Dir, cmd.Stderr = root, &stderr
	out, err := cmd.Output()
	command := strings.TrimSpace(string(out))
	if err != nil || command == "" {
		return "", fmt.Errorf("libraries/%s/check bench: %v: %s", name, err, lastLines(stderr.String()))
	}
	return command, nil
}
