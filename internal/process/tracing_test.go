package process

import (
	"bytes"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
)

func TestTraceConfig(t *testing.T) {
	for _, c := range []struct {
		cfg     TraceConfig
		env     map[string]string
		enabled bool
		refused string
	}{
		{},
		{cfg: TraceConfig{Endpoint: "http://127.0.0.1:4318"}, enabled: true},
		{env: map[string]string{"OTEL_EXPORTER_OTLP_ENDPOINT": "http://c:4318"}, enabled: true},
		{env: map[string]string{"OTEL_EXPORTER_OTLP_TRACES_ENDPOINT": "http://c:4318/v1/traces", "OTEL_TRACES_EXPORTER": "otlp"}, enabled: true},
		{env: map[string]string{"OTEL_EXPORTER_OTLP_ENDPOINT": "http://c:4318", "OTEL_TRACES_EXPORTER": "none"}},
		{env: map[string]string{"OTEL_EXPORTER_OTLP_ENDPOINT": "http://c:4318", "OTEL_SDK_DISABLED": "true"}},
		{env: map[string]string{"OTEL_EXPORTER_OTLP_ENDPOINT": "http://c:4318", "OTEL_SDK_DISABLED": "TRUE"}},
		{cfg: TraceConfig{Sample: "0.5"}},
		{cfg: TraceConfig{Endpoint: "127.0.0.1:4318"}, enabled: true, refused: "--trace-endpoint: malformed"},
		{cfg: TraceConfig{Endpoint: "grpc://127.0.0.1:4317"}, enabled: true, refused: "--trace-endpoint: malformed"},
		{cfg: TraceConfig{Endpoint: "http://user:secret@c:4318"}, enabled: true, refused: "--trace-endpoint: malformed"},
		{cfg: TraceConfig{Sample: "1.5"}, refused: "--trace-sample: out of range"},
		{cfg: TraceConfig{Sample: "-0.1"}, refused: "--trace-sample: out of range"},
		{cfg: TraceConfig{Sample: "NaN"}, refused: "--trace-sample: out of range"},
		{cfg: TraceConfig{Sample: "all"}, refused: "--trace-sample: out of range"},
	} {
		c.cfg.Getenv = func(name string) string { return c.env[name] }
		if got := c.cfg.enabled(); got != c.enabled {
			t.Errorf("%+v %v: enabled %v", c.cfg, c.env, got)
		}
		err := c.cfg.Validate()
		if (err == nil) != (c.refused == "") || err != nil && (!strings.HasPrefix(err.Error(), c.refused) || strings.Contains(err.Error(), "secret")) {
			t.Errorf("%+v: %v, want %q", c.cfg, err, c.refused)
		}
	}
}

// While a receiver is away the log has a line a minute, with how many were left out.
func TestTraceErrors(t *testing.T) {
	var out bytes.Buffer
	now := time.Second
	e := &traceErrorHandler{log: hclog.New(&hclog.LoggerOptions{Output: &out}), mono: func() time.Duration { return now }}
	for range 121 {
		e.Handle(errors.New("away"))
		now += time.Second
	}
	if got := strings.Count(out.String(), "spans cannot be sent"); got != 3 || !strings.Contains(out.String(), "left_out_before=59") {
		t.Errorf("%d lines:\n%s", got, out.String())
	}
}

// What the operator says of the source is discarded whole if a part is malformed, and the node starts.
func TestTraceResource(t *testing.T) {
	for attributes, want := range map[string]string{"team=shop,zone=a": "shop", "team=shop,zone": "", "": ""} {
		t.Setenv("OTEL_RESOURCE_ATTRIBUTES", attributes)
		t.Setenv("OTEL_SERVICE_NAME", "logout")
		logged := new(strings.Builder)
		r := (&TraceConfig{}).envResource(t.Context(), hclog.New(&hclog.LoggerOptions{Output: logged}))
		team, _ := r.Set().Value("team")
		name, _ := r.Set().Value("service.name")
		if team.AsString() != want || name.AsString() != "logout" || strings.Contains(logged.String(), "malformed") != (attributes == "team=shop,zone") {
			t.Errorf("%q: team %q, service %q, log %q", attributes, team.AsString(), name.AsString(), logged)
		}
	}
}
