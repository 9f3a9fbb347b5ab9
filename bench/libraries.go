package main

import (
	"bytes"
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
)

// libraryTools has what the application of a library needs, by the name of its scenario and of its directories.
var libraryTools = map[string][]string{"python": {"python3"}, "node": {"node", "npm"}, "java": {"java", "mvn"}}

// buildApplications returns, for the scenarios of libraries, the command of the application or why there is none.
func buildApplications(ctx context.Context, chosen []scenario, o options) (map[string]string, map[string]error) {
	commands, broken := map[string]string{}, map[string]error{}
	var wg sync.WaitGroup
	var mu sync.Mutex
	for _, s := range chosen {
		if libraryTools[s.name] == nil {
			continue
		}
		fmt.Println("== building the library and the application for", s.name)
		wg.Go(func() {
			command, err := buildApplication(ctx, o.root, s.name)
			mu.Lock()
			defer mu.Unlock()
			commands[s.name], broken[s.name] = command, err
		})
	}
	wg.Wait()
	return commands, broken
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
