package tokencmd

import (
	"encoding/json"
	"fmt"
	"io"
	"os"

	"github.com/revokd/revokd/internal/cli/bulk"
	"github.com/revokd/revokd/internal/cli/cmdutil"
)

// maxShown is the number of refused lines that are printed. The file of --errors has all of them.
const maxShown = 50

// refusals reports rejected lines by number. It never shows their content, which may be a token.
type refusals struct {
	stderr io.Writer
	name   string   // of the input
	entry  string   // "line", or "entry" for a JSON array
	file   *os.File // nil without --errors
	before func()   // called before a line is written to stderr
	shown  int      // rejected lines so far; only the first maxShown are printed
}

func openRefusals(stderr io.Writer, name, entry, path string) (*refusals, error) {
	r := &refusals{stderr: stderr, name: name, entry: entry}
	if path == "" {
		return r, nil
	}
	var err error
	if r.file, err = os.OpenFile(path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600); err != nil {
		return nil, fmt.Errorf("--errors: %w", err)
	}
	return r, nil
}

func (r *refusals) add(x bulk.Refusal) error {
	line := struct {
		Line    int64  `json:"line"`
		Code    string `json:"code"`
		Message string `json:"message"`
	}{x.Line, "invalid_argument", ""}
	if x.Err != nil {
		line.Message = cmdutil.OneLine(x.Err.Error())
	} else {
		line.Code, line.Message = x.Item.GetCode(), cmdutil.WithDetail(x.Item.GetMessage(), x.Item.GetDetail())
	}

	if r.file != nil {
		b, err := json.Marshal(line)
		if err == nil {
			_, err = r.file.Write(append(b, '\n'))
		}
		if err != nil {
			return fmt.Errorf("--errors: %w", err)
		}
	}

	r.shown++
	switch {
	case r.shown <= maxShown:
		r.before()
		if r.entry == "line" {
			fmt.Fprintf(r.stderr, "%s:%d: %s\n", r.name, x.Line, line.Message)
		} else {
			fmt.Fprintf(r.stderr, "%s: %s %d: %s\n", r.name, r.entry, x.Line, line.Message)
		}
	case r.shown == maxShown+1:
		r.before()
		fmt.Fprintf(r.stderr, "%s: more lines are refused; --errors FILE lists all of them\n", r.name)
	}
	return nil
}

func (r *refusals) close() error {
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
