package clientapi

import "errors"

// Mark returns err with the same text, which also matches sentinel. It returns nil for nil.
func Mark(err, sentinel error) error {
	if err == nil {
		return nil
	}
	return &marked{err, sentinel}
}

type marked struct {
	error
	sentinel error
}

func (m *marked) Is(target error) bool { return errors.Is(m.sentinel, target) }
func (m *marked) Unwrap() error        { return m.error }
