package agentcmd

import (
	"cmp"
	"io"
	"log"
	"regexp"
	"strings"

	"github.com/hashicorp/go-hclog"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/revokd/revokd/internal/cli/cmdutil"
	"github.com/revokd/revokd/internal/process"
)

// applyLogFormat makes the output that bypasses logger follow --log-format too: fatal errors, the standard log package
// and the start-up banner. It returns the writer to which the server should print that banner.
func applyLogFormat(c *cmdutil.Env, format string, logger hclog.Logger) io.Writer {
	if format != "json" {
		return c.Stdout
	}
	c.JSONLog.Store(true)

	// Libraries such as net/http complain to the standard logger.
	log.SetFlags(0)
	log.SetOutput(logger.StandardWriter(&hclog.StandardLoggerOptions{ForceLevel: hclog.Warn}))
	process.RedirectTraceLog(log.Default())

	// Scripts wait for the banner, so --log-level does not apply to it.
	return jsonBannerWriter{cmdutil.NewLoggers(c.Stdout, true, cmdutil.LogLevels{}).Root}
}

// jsonBannerWriter turns the start-up banner into one JSON log line, with a field for each row of the banner's table.
// The message holds the whole text, so that one search for the address works in both formats.
type jsonBannerWriter struct{ out hclog.Logger }

// bannerRow matches a row of the start-up banner's table, and captures its name and value.
var bannerRow = regexp.MustCompile(`(?m)^  (\w+)  +(.+)$`)

func (b jsonBannerWriter) Write(text []byte) (int, error) {
	values := map[string][]string{} // by row name; a list, because the banner can have several rows named "keys"
	for _, row := range bannerRow.FindAllStringSubmatch(string(text), -1) {
		values[row[1]] = append(values[row[1]], row[2])
		b.out = b.out.With(strings.ToLower(row[1]), strings.Join(values[row[1]], "; "))
	}
	b.out.Info(strings.TrimSpace(string(text)))
	return len(text), nil
}

// LogsJSON reports whether cmd, which has run with args, is a server with --log-format json. It parses the arguments
// and the environment again, because cmd may have failed on another setting before it parsed --log-format.
func LogsJSON(c *cmdutil.Env, cmd *cobra.Command, args []string) bool {
	if cmd.Flag("log-format") == nil || cmd.Parent() != cmd.Root() { // "config print" has the flag, but no log
		return false
	}

	flags := pflag.FlagSet{ParseErrorsAllowlist: pflag.ParseErrorsAllowlist{UnknownFlags: true}, Usage: func() {}}
	flags.SetInterspersed(true)
	format := cmdutil.ChoiceFlag{Allowed: []string{"text", "json"}}
	_ = format.Set(cmp.Or(c.Getenv("REVOKD_LOG_FORMAT"), cmd.Flag("log-format").Value.String()))
	flags.Var(&format, "log-format", "")
	_ = flags.Parse(args) // cmd has already reported any parse error
	return format.Value == "json"
}
