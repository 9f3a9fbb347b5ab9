package revokdauth

import "github.com/hashicorp/go-hclog"

// errorsAsAdvice is a logger whose errors are seen even if the client's log is off, as it is by default.
type errorsAsAdvice struct {
	hclog.Logger
	advice hclog.Logger
}

// Named implements [hclog.Logger].
func (l errorsAsAdvice) Named(name string) hclog.Logger {
	return errorsAsAdvice{l.Logger.Named(name), l.advice}
}

// Error implements [hclog.Logger].
func (l errorsAsAdvice) Error(message string, args ...any) { l.advice.Error(message, args...) }
