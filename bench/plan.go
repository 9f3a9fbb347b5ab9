package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"time"
)

// wholeRuns is how often a whole benchmark runs each scenario.
const wholeRuns = 3

// plan orders the runs. Those of one scenario are far apart, so that a slow minute spoils only one of them.
func plan(chosen []scenario, runs int) (list []scenario) {
	for i := range runs {
		for _, s := range chosen {
			if !s.once || i == runs-1 {
				list = append(list, s)
			}
		}
	}
	return list
}

// runAll builds everything first, so that all figures are of one commit. It goes on after a failed run.
func runAll(ctx context.Context, chosen []scenario, o options) error {
	began, machine := time.Now(), describe(o)
	tmp, err := os.MkdirTemp("", "revokd-bench")
	if err != nil {
		return err
	}
	defer os.RemoveAll(tmp)
	if o.program, err = buildRevokd(ctx, o, tmp); err != nil {
		return err
	}
	commands, broken := prepareAll(ctx, chosen, o, tmp)

	list, all, failed := plan(chosen, o.runs), results{}, 0
	for i, s := range list {
		fmt.Printf("== %d of %d, at %s: %s\n", i+1, len(list), time.Since(began).Round(time.Second), s.name)
		r, err := result{}, broken[s.name]
		if errors.Is(err, errMissing) {
			fmt.Printf("== %s is left out: %v\n", s.name, err)
			continue
		}
		if err == nil {
			o.command = commands[s.name]
			r, err = runProcess(ctx, s, o, tmp)
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}

		r.Quick, r.Date, r.Machine = o.quick, began.UTC().Format(time.DateOnly), machine
		if err != nil {
			r.Error = err.Error()
		}
		if r.Error != "" {
			fmt.Printf("== %s FAILED: %s\n", s.name, r.Error)
			failed++
		}
		all[s.name] = append(all[s.name], r)
		if err := all.write(o.out, s.name); err != nil {
			return err
		}
	}

	if _, err := writeReport(o.out); err != nil {
		return err
	}
	fmt.Printf("\n%s\n== %s in all. The report and its plots are in %s\n",
		summary(all), time.Since(began).Round(time.Second), o.out)
	if failed > 0 {
		return fmt.Errorf("%d of %d runs failed: repeat them with -scenario NAME -out %s", failed, len(list), o.out)
	}
	return nil
}

func buildRevokd(ctx context.Context, o options, dir string) (string, error) {
	if o.program != "" {
		return fromRoot(o.root, o.program), nil
	}
	fmt.Println("== building revokd in", o.root)
	path := filepath.Join(dir, "revokd")
	cmd := exec.CommandContext(ctx, "go", "build", "-trimpath", "-o", path, "./cmd/revokd")
	cmd.Dir, cmd.Env = o.root, append(os.Environ(), "CGO_ENABLED=0") // as releases are built
	if out, err := cmd.CombinedOutput(); err != nil {
		return "", fmt.Errorf("go build: %w: %s", err, lastLines(string(out)))
	}
	return path, nil
}

// runProcess runs a scenario once, in a new process. One that hangs is interrupted.
func runProcess(ctx context.Context, s scenario, o options, tmp string) (r result, err error) {
	self, err := os.Executable()
	if err != nil {
		return r, err
	}
	dir, err := os.MkdirTemp(tmp, "")
	if err != nil {
		return r, err
	}
	defer os.RemoveAll(dir)

	ctx, cancel := context.WithTimeout(ctx, time.Duration(3*s.seconds)*time.Second+time.Minute)
	defer cancel()
	file := filepath.Join(dir, "result.json")
	cmd := exec.CommandContext(ctx, self, "-child", "-scenario", s.name, "-out", file,
		"-program", o.program, "-command", o.command, "-quick="+strconv.FormatBool(o.quick),
		"-replicas", strconv.Itoa(o.replicas), "-crowd", o.crowd)
	cmd.Stdout, cmd.Stderr, cmd.Env = os.Stdout, os.Stderr, append(os.Environ(), "TMPDIR="+dir)
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
	cmd.WaitDelay = 10 * time.Second
	if s.name == "loss" {
		cmd.SysProcAttr = inNewNetwork()
	}
	if err := cmd.Run(); err != nil {
		return r, errors.Join(err, ctx.Err())
	}

	text, err := os.ReadFile(file)
	if err != nil {
		return r, err
	}
	err = json.Unmarshal(text, &r)
	return r, err
}

// runChild is the process that runProcess starts.
func runChild(ctx context.Context, s scenario, o options) error {
	r, others := &rig{options: o, result: new(result)}, watchOthers()
	if err := r.scope(func(r *rig) error { return s.measure(ctx, r) }); err != nil {
		r.Error = err.Error()
	}
	r.Others = others()
	text, err := json.Marshal(r.result)
	if err != nil {
		return err
	}
	return os.WriteFile(o.out, text, 0o644)
}
