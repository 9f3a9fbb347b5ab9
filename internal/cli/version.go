package cli

import (
	"cmp"
	"fmt"
	"runtime"
	"runtime/debug"
	"slices"

	"github.com/spf13/cobra"

	"github.com/revokd/revokd/internal/cli/cmdutil"
	"github.com/revokd/revokd/internal/shared/version"
)

// buildVersion fills in the values that the linker has not set, from the source's version and the VCS data in info.
func buildVersion(linked, commit, date string, info *debug.BuildInfo) (v, c, d string) {
	if info != nil {
		for _, s := range info.Settings {
			switch {
			case s.Key == "vcs.revision" && commit == "":
				commit = s.Value
			case s.Key == "vcs.time" && date == "":
				date = s.Value
			}
		}
	}
	return cmp.Or(linked, version.Module()), commit, date
}

// versionFlagToCommand turns "revokd --version" into "revokd version", so that both have the same flags and output.
func versionFlagToCommand(root *cobra.Command, args []string) []string {
	i := slices.IndexFunc(args, func(a string) bool { return a == "--version" || a == "-v" })
	if i < 0 {
		return args
	}
	if cmd, _, _ := root.Find(args); cmd != root || checkUnknownCommand(root, args) != nil {
		return args
	}
	return slices.Concat([]string{"version"}, args[:i], args[i+1:])
}

func versionCommand(c *cmdutil.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "version",
		Short:   "Print the version",
		Example: `  revokd version --output json`,
		Args:    cmdutil.NoArguments,
		RunE: func(*cobra.Command, []string) error {
			if c.Output == "json" {
				return c.PrintJSON(struct {
					Version string `json:"version"`
					Commit  string `json:"commit,omitempty"`
					Date    string `json:"date,omitempty"`
					Go      string `json:"go"`
					OS      string `json:"os"`
					Arch    string `json:"arch"`
				}{c.Version, c.Commit, c.Date, runtime.Version(), runtime.GOOS, runtime.GOARCH})
			}

			text := fmt.Sprintf("revokd %s %s %s/%s\n", c.Version, runtime.Version(), runtime.GOOS, runtime.GOARCH)
			if c.Commit != "" {
				text += fmt.Sprintf("commit %s %s\n", c.Commit, c.Date)
			}
			return c.Write([]byte(text))
		},
	}

	c.AddOutputFlag(cmd)
	return cmd
}
