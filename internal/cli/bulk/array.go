package bulk

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
)

// maxElementBytes is the largest size of an array element, including the white space around it.
const maxElementBytes = 1 << 20

// arrayReader reads a JSON array and yields each element as one line of compact JSON. It keeps only one element in
// memory.
type arrayReader struct {
	in        io.Reader
	bytesLeft int // number of bytes that the current element may still take
	decoder   *json.Decoder
	pending   []byte // the unread rest of the current line
	done      bool   // the closing bracket has been read
}

// elementLimitReader is the reader under the JSON decoder. It fails when the current element exceeds maxElementBytes.
type elementLimitReader struct{ *arrayReader }

func (l elementLimitReader) Read(p []byte) (int, error) {
	if l.bytesLeft <= 0 {
		return 0, fmt.Errorf("too large: an entry has at most %d bytes", maxElementBytes)
	}
	n, err := l.in.Read(p[:min(len(p), l.bytesLeft)])
	l.bytesLeft -= n
	return n, err
}

func (a *arrayReader) Read(p []byte) (int, error) {
	for len(a.pending) == 0 {
		if a.done {
			return 0, io.EOF
		}
		if err := a.loadNextElement(); err != nil {
			return 0, err
		}
	}

	n := copy(p, a.pending)
	a.pending = a.pending[n:]
	return n, nil
}

// loadNextElement stores the next element in a.pending as one line, or sets a.done at the end of the array.
func (a *arrayReader) loadNextElement() error {
	a.bytesLeft = maxElementBytes
	if a.decoder == nil {
		a.decoder = json.NewDecoder(elementLimitReader{a})
		if _, err := a.decoder.Token(); err != nil { // the opening bracket
			return redactJSONError(err)
		}
	}

	// After the last element, only the closing bracket may follow.
	if !a.decoder.More() {
		if _, err := a.decoder.Token(); err != nil {
			return redactJSONError(err)
		}
		if _, err := a.decoder.Token(); !errors.Is(err, io.EOF) {
			return errors.New("malformed: there is more text after the array")
		}
		a.done = true
		return nil
	}

	var element json.RawMessage
	if err := a.decoder.Decode(&element); err != nil {
		return redactJSONError(err)
	}
	var line bytes.Buffer
	if err := json.Compact(&line, element); err != nil {
		return redactJSONError(err)
	}
	a.pending = append(line.Bytes(), '\n')
	return nil
}

// redactJSONError rewrites an error of encoding/json so that it does not quote the input, which may hold tokens.
func redactJSONError(err error) error {
	var syntax *json.SyntaxError
	switch {
	case errors.As(err, &syntax):
		return fmt.Errorf("malformed: no valid JSON at byte %d. JSON has no comments, and no comma before ] or }",
			syntax.Offset)
	case errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF):
		return errors.New("malformed: the array does not end")
	}
	return err
}
