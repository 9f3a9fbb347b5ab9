// Package slogbridge lets revokd, which logs with hclog, write to an application's [slog.Logger].
package slogbridge

import (
	"context"
	"io"
	"log/slog"

	"github.com/hashicorp/go-hclog"
)

// New returns a logger that writes to l. The name of a logger becomes the attribute "logger". Trace lines are dropped.
func New(l *slog.Logger) hclog.Logger {
	bridge := hclog.NewInterceptLogger(&hclog.LoggerOptions{Output: io.Discard, Level: hclog.Off})
	bridge.RegisterSink(sink{l})
	return bridge
}

var levels = map[hclog.Level]slog.Level{
	hclog.Debug: slog.LevelDebug, hclog.Info: slog.LevelInfo, hclog.Warn: slog.LevelWarn, hclog.Error: slog.LevelError,
}

type sink struct{ to *slog.Logger }

// Accept implements [hclog.SinkAdapter].
func (s sink) Accept(name string, level hclog.Level, msg string, args ...any) {
	ctx := context.Background()
	if l, ok := levels[level]; ok && s.to.Enabled(ctx, l) {
		s.to.Log(ctx, l, msg, append([]any{"logger", name}, args...)...)
	}
}
