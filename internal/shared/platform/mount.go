package platform

import (
	"os"
	"strings"
)

// Mounts maps each mount point of this process to its source: the path of what is mounted, within its file system. The
// kernel changes that path when the source is renamed or deleted. Mounts is empty on systems other than Linux.
func Mounts() map[string]string {
	text, _ := os.ReadFile("/proc/self/mountinfo") // without the file, no mount is known
	return parseMounts(string(text))
}

// mountUnescaper undoes the escapes in the paths of mountinfo.
var mountUnescaper = strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`)

// parseMounts parses mountinfo: see proc_pid_mountinfo(5). A later line hides an earlier one with the same mount point.
func parseMounts(text string) map[string]string {
	sources := map[string]string{}
	for line := range strings.Lines(text) {
		if fields := strings.SplitN(line, " ", 6); len(fields) == 6 {
			sources[mountUnescaper.Replace(fields[4])] = mountUnescaper.Replace(fields[3])
		}
	}
	return sources
}
