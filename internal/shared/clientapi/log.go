package clientapi

import "github.com/hashicorp/go-hclog"

// ErrorsAsAdvice is [Host.Logger], which by default is off, with its errors going to [Host.AdviceLogger].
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
