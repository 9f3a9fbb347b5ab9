package main

import (
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"time"
)

// quietBelow is the share of the machine that others may take. The load average cannot tell: a scenario fills it.
const quietBelow = 0.05

// watchOthers returns a function that tells the share of all cores that others have taken since. Others are the
// processes beside this one, and the host of a virtual machine. The scenario's servers must have ended by then.
func watchOthers() (share func() float64) {
	began, before := time.Now(), ticksOfOthers("/proc", os.Getpid())
	return func() float64 {
		ticks := max(0, ticksOfOthers("/proc", os.Getpid())-before)
		return float64(ticks) / 100 / time.Since(began).Seconds() / float64(runtime.NumCPU())
	}
}

// ticksOfOthers returns the CPU time, in hundredths of a second, that went to anything but the process self, its
// children and the kernel's threads. proc is the path of /proc. A process that has ended counts in its parent.
func ticksOfOthers(proc string, self int) (ticks int) {
	add := func(fields []string) {
		for _, text := range fields {
			n, _ := strconv.Atoi(text) // the kernel writes numbers
			ticks += n
		}
	}

	if b, err := os.ReadFile(filepath.Join(proc, "stat")); err == nil {
		add(strings.Fields(string(b))[8:9]) // stolen by the host
	}

	files, _ := filepath.Glob(filepath.Join(proc, "[0-9]*", "stat")) // the pattern is valid
	own := strconv.Itoa(self)
	for _, file := range files {
		b, err := os.ReadFile(file)
		if err != nil {
			continue // it has just ended
		}

		// The command's name, in parentheses, may contain spaces, so count the fields after it. Fields 11 and 12 are
		// the user and system time of the process, and 13 and 14 those of its children that have ended.
		text := string(b)
		pid, _, _ := strings.Cut(text, " ")
		fields := strings.Fields(text[strings.LastIndexByte(text, ')')+1:])
		const kernel, first = "2", "1"
		switch parent := fields[1]; {
		case pid == own, parent == own, parent == kernel: // the kernel's threads work for the scenario
		case pid == first: // init also reaps the orphans of the scenario's servers, so leave its children out
			add(fields[11:13])
		default:
			add(fields[11:15])
		}
	}
	return ticks
}
