package clientapi

import "github.com/hashicorp/go-hclog"

// ErrorsAsAdvice is a logger that sends errors to [Host.AdviceLogger], and all other lines to [Host.Logger]. Errors are
// thus seen even if the client's log is off, as it is by default.
type ErrorsAsAdvice struct {
	hclog.Logger
	Advice hclog.Logger
}

// Named implements [hclog.Logger].
func (l ErrorsAsAdvice) Named(name string) hclog.Logger {
	return ErrorsAsAdvice{l.Logger.Named(name), l.Advice}
}

// Error implements [hclog.Logger].
func (l ErrorsAsAdvice) Error(message string, args ...any) { l.Advice.Error(message, args...) }
