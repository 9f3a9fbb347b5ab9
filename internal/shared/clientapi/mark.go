package clientapi

import "errors"

// Mark returns err with the same text, which also matches sentinel. It returns nil for nil.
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
