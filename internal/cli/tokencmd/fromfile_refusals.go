package tokencmd

import (
	"encoding/json"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/revokd/revokd/internal/cli/bulk"
	"github.com/revokd/revokd/internal/cli/cmdutil"
)

// maxShownRefusals is the number of refused lines that are printed. The file of --errors has all of them.
const maxShownRefusals = 50

// refusalReporter reports rejected lines by number. It never shows their content, which may be a token.
type refusalReporter struct {
	stderr      io.Writer
	inputName   string   // the name of the input, as shown in messages
	entryNoun   string   // "line", or "entry" for a JSON array
	file        *os.File // the file of --errors, or nil if that flag is not given
	beforePrint func()   // called before a line is written to stderr
	count       int      // rejected lines so far; only the first maxShownRefusals are printed
}

func newRefusalReporter(stderr io.Writer, name, entry, path string) (*refusalReporter, error) {
	r := &refusalReporter{stderr: stderr, inputName: name, entryNoun: entry}
	if path == "" {
		return r, nil
	}
	var err error
	if r.file, err = os.OpenFile(path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600); err != nil {
		return nil, fmt.Errorf("--errors: %w", err)
	}
	return r, nil
}

func (r *refusalReporter) add(x bulk.Refusal) error {
	line := struct {
		Line    int64  `json:"line"`
		Code    string `json:"code"`
		Message string `json:"message"`
	}{x.Line, "invalid_argument", ""}
	var causes []string
	if x.Item != nil {
		line.Code = x.Item.GetCode()
		causes = append(causes, cmdutil.WithDetail(x.Item.GetMessage(), x.Item.GetDetail()))
	}
	if x.Err != nil {
		causes = append(causes, cmdutil.OneLine(strings.ReplaceAll(x.Err.Error(), "\n", "; ")))
	}
	line.Message = strings.Join(causes, "; ")

	if r.file != nil {
		b, err := json.Marshal(line)
		if err == nil {
			_, err = r.file.Write(append(b, '\n'))
		}
		if err != nil {
			return fmt.Errorf("--errors: %w", err)
		}
	}

	r.count++
	switch {
	case r.count <= maxShownRefusals:
		r.beforePrint()
		if r.entryNoun == "line" {
			fmt.Fprintf(r.stderr, "%s:%d: %s\n", r.inputName, x.Line, line.Message)
		} else {
			fmt.Fprintf(r.stderr, "%s: %s %d: %s\n", r.inputName, r.entryNoun, x.Line, line.Message)
		}
	case r.count == maxShownRefusals+1:
		r.beforePrint()
		fmt.Fprintf(r.stderr, "%s: more lines are refused; --errors FILE lists all of them\n", r.inputName)
	}
	return nil
}

func (r *refusalReporter) close() error {
	if r.file == nil {
		return nil
	}
	err := r.file.Close()
	r.file = nil
	if err != nil {
		return fmt.Errorf("--errors: %w", err)
	}
	return nil
}
