// Package clientapi has what package client shares with its middleware and with package embedded.
package clientapi

import "errors"

// Mark wraps err so that errors.Is also matches sentinel, without changing the error's text. It returns nil if err is
// nil.
func Mark(err, sentinel error) error {
	if err == nil {
		return nil
	}
	return &markedError{err, sentinel}
}

type markedError struct {
	error
	sentinel error
}

func (m *markedError) Is(target error) bool { return errors.Is(m.sentinel, target) }
func (m *markedError) Unwrap() error        { return m.error }
