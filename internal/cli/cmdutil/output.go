package cmdutil

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/revokd/revokd/internal/shared/platform"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// AddOutputFlag adds --output, which selects text or JSON, and its short form --json.
func (c *Env) AddOutputFlag(cmd *cobra.Command) {
	c.Output = "text"
	f := &ChoiceFlag{Value: c.Output, Allowed: []string{"text", "json"}, OnSet: func(v string) { c.Output = v }}
	cmd.Flags().VarP(f, "output", "o", "text, or json for one JSON object")
	Complete(cmd, "output", f.Allowed)
	cmd.Flags().BoolFunc("json", "same as --output json", func(s string) error {
		on, err := strconv.ParseBool(s)
		if err != nil || !on {
			return err
		}
		return f.Set("json")
	})
}

// Print writes m to stdout as one JSON object if --output is json. Otherwise it calls text to format the output.
func (c *Env) Print(m proto.Message, text func(w io.Writer)) error {
	if c.Output == "json" {
		b, err := CompactJSON(m)
		if err != nil {
			return err
		}
		return c.Write(append(b, '\n'))
	}
	var out bytes.Buffer
	text(&out)
	return c.Write(out.Bytes())
}

// CompactJSON encodes m without white space. protojson randomizes its white space on purpose, but scripts need stable
// output.
func CompactJSON(m proto.Message) ([]byte, error) {
	b, err := protojson.MarshalOptions{EmitDefaultValues: true}.Marshal(m)
	if err != nil {
		return nil, fmt.Errorf("encode the answer: %w", err)
	}
	var out bytes.Buffer
	if err := json.Compact(&out, b); err != nil {
		return nil, fmt.Errorf("encode the answer: %w", err)
	}
	return out.Bytes(), nil
}

// PrintJSON writes v, which is not a protobuf message, to stdout as one line of JSON.
func (c *Env) PrintJSON(v any) error {
	b, err := json.Marshal(v)
	if err != nil {
		return fmt.Errorf("encode the answer: %w", err)
	}
	return c.Write(append(b, '\n'))
}

// PrintValue is like [Env.Print] for a value that is not a protobuf message.
func (c *Env) PrintValue(v any, text func(w io.Writer)) error {
	if c.Output == "json" {
		return c.PrintJSON(v)
	}
	var out bytes.Buffer
	text(&out)
	return c.Write(out.Bytes())
}

// Protect makes w private before a credential is printed to it, in case w is stdout or stderr redirected to a file. An
// empty file gets mode 0600, unless its owner has already restricted it to another group, such as that of a service. A
// non-empty file keeps its mode, so that existing readers keep access; if it is world-readable, Protect prints a
// warning.
func (c *Env) Protect(w io.Writer) {
	f, _ := w.(*os.File)
	info, err := f.Stat() // fails for nil
	if err != nil || !info.Mode().IsRegular() {
		return
	}

	_, group := platform.Owner(info)
	public := info.Mode()&0o004 != 0
	switch {
	case info.Size() == 0 && (public || group == os.Getegid()):
		_ = f.Chmod(0o600) // some file systems have no modes
	case public && runtime.GOOS != "windows":
		fmt.Fprintln(c.Stderr, "warning: a credential goes to a file that all users may read: use chmod o-r")
	}
}

// Write writes b to stdout.
func (c *Env) Write(b []byte) error {
	if _, err := c.Stdout.Write(b); err != nil {
		return fmt.Errorf("write the answer: %w", err)
	}
	return nil
}

// FormatTime formats a time in UTC, with milliseconds if there are any.
func FormatTime(t *timestamppb.Timestamp) string {
	return t.AsTime().UTC().Format("2006-01-02T15:04:05.999Z07:00")
}

// EnumName returns the name of an enum value in the form that users type: logout for REASON_LOGOUT.
func EnumName(full, prefix string) string {
	return strings.ToLower(strings.TrimPrefix(full, prefix))
}

// ReceiptText formats the receipt of a write: its durability and, in a cluster, which nodes have confirmed it.
func ReceiptText(r *revokdv1.Receipt) string {
	s := "durability " + EnumName(r.GetDurability().String(), "DURABILITY_")
	if r.GetDurability() == revokdv1.Durability_DURABILITY_MEMORY {
		s += " (gone with the process)"
	}
	if len(r.GetConfirmed())+len(r.GetUnconfirmed()) <= 1 { // a single node
		return s
	}
	s += " ack " + EnumName(r.GetAck().String(), "ACK_LEVEL_")
	if len(r.GetConfirmed()) > 0 {
		s += " confirmed " + strings.Join(r.GetConfirmed(), ", ")
	}
	if len(r.GetUnconfirmed()) > 0 {
		s += " unconfirmed " + strings.Join(r.GetUnconfirmed(), ", ")
	}
	return s
}

// Count returns a number with its noun, such as 1 key or 2 keys.
func Count[N int | int32 | int64 | uint64](n N, noun string) string {
	if n != 1 {
		noun += "s"
	}
	return fmt.Sprintf("%d %s", n, noun)
}

// AgeText formats a duration, rounded to seconds if it exceeds one second and otherwise to milliseconds.
func AgeText(d time.Duration) string {
	if d > time.Second {
		return d.Round(time.Second).String()
	}
	return d.Round(time.Millisecond).String()
}

// Table writes rows in columns. Each cell goes through [OneLine].
func Table(w io.Writer, rows [][]string) {
	tw := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	for _, row := range rows {
		cells := make([]string, len(row))
		for i, cell := range row {
			cells[i] = OneLine(cell)
		}
		fmt.Fprintln(tw, strings.Join(cells, "\t"))
	}
	tw.Flush()
}

// OrDash returns s, or "-" for an empty table cell.
func OrDash(s string) string {
	if s == "" {
		return "-"
	}
	return s
}

// PreciseText formats a duration with about three significant digits, or returns "-" for nil.
func PreciseText(m *durationpb.Duration) string {
	if m == nil {
		return "-"
	}
	switch d := m.AsDuration(); {
	case d.Abs() < time.Millisecond:
		return d.Round(time.Microsecond).String()
	case d.Abs() < 100*time.Millisecond:
		return d.Round(10 * time.Microsecond).String()
	default:
		return AgeText(d)
	}
}

// ValidUntil formats the expiry time of a certificate and the number of days left.
func ValidUntil(end, now time.Time) string {
	if now.After(end) {
		return end.Format(time.RFC3339) + ", expired"
	}
	return fmt.Sprintf("%s, %s left", end.Format(time.RFC3339), Count(int(end.Sub(now)/(24*time.Hour)), "day"))
}

// IssuersText formats a list of issuers. An empty list is "any", because such a node accepts every iss.
func IssuersText(names []string) string {
	if len(names) == 0 {
		return "any"
	}
	shown := slices.Clone(names)
	for n, name := range shown {
		if name == "" {
			shown[n] = `"" (tokens without iss)`
		}
	}
	return strings.Join(shown, ", ")
}
