package cluster

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"testing"
)

// loopbackConfig returns the smallest valid configuration. It has no key.
func loopbackConfig() Config {
	return Config{Name: "a", Bind: "127.0.0.1:0", Meta: func() Meta { return Meta{State: Ready} }}
}

// New refuses each invalid setting with an error that says what is wrong, and that never contains a key.
func TestNewRefusesInvalidConfig(t *testing.T) {
	key := bytes.Repeat([]byte{1}, 32)

	for name, test := range map[string]struct {
		change func(*Config)
		want   error
		says   string
	}{
		"no name":                {change: func(c *Config) { c.Name = "" }, want: ErrConfig, says: "Name"},
		"name with a slash":      {change: func(c *Config) { c.Name = "a/b" }, want: ErrConfig, says: "Name"},
		"name with a line break": {change: func(c *Config) { c.Name = "a\nb" }, want: ErrConfig, says: "Name"},
		"no address":             {change: func(c *Config) { c.Bind = "" }, want: ErrConfig, says: "Bind"},
		"address by name": {
			change: func(c *Config) { c.Bind = "localhost:1" }, want: ErrConfig, says: "ip:port",
		},
		"advertise 0.0.0.0": {
			change: func(c *Config) { c.Advertise = "0.0.0.0:1" }, want: ErrConfig, says: "Advertise",
		},
		"no metadata": {change: func(c *Config) { c.Meta = nil }, want: ErrConfig, says: "Meta"},
		"label too long": {
			change: func(c *Config) { c.Label = strings.Repeat("x", 256) }, want: ErrConfig, says: "255",
		},
		"negative RejoinEvery": {
			change: func(c *Config) { c.RejoinEvery = -1 }, want: ErrConfig, says: "RejoinEvery",
		},
		"no key, all interfaces": {
			change: func(c *Config) { c.Bind = "0.0.0.0:7956" }, want: ErrNoKey, says: "32 random bytes",
		},
		"no key, not loopback": {
			change: func(c *Config) { c.Bind = "192.0.2.1:7956" }, want: ErrNoKey, says: "bind to 127.0.0.1",
		},
		"no key, advertised": {change: func(c *Config) { c.Advertise = "192.0.2.1:7956" }, want: ErrNoKey},
		"size of a key": {
			change: func(c *Config) { c.Keys = [][]byte{key[:31]} }, want: ErrKeySize, says: "31",
		},
		"too many keys": {change: func(c *Config) {
			for i := range MaxKeys + 1 {
				c.Keys = append(c.Keys, bytes.Repeat([]byte{byte(i)}, 16))
			}
		}, want: ErrKeyLimit},
		"seed without a port": {
			change: func(c *Config) { c.Seeds = []string{"host"} }, want: ErrSeed, says: "host:port",
		},
		"seed with port 0": {change: func(c *Config) { c.Seeds = []string{"host:0"} }, want: ErrSeed},
		"SRV with a port": {
			change: func(c *Config) { c.Seeds = []string{"dnssrv+host:1"} }, want: ErrSeed, says: "without a port",
		},
		"too many seeds": {change: func(c *Config) {
			for i := range maxSeeds + 1 {
				c.Seeds = append(c.Seeds, fmt.Sprintf("host:%d", i+1))
			}
		}, want: ErrSeed, says: "64"},
	} {
		t.Run(name, func(t *testing.T) {
			cfg := loopbackConfig()
			test.change(&cfg)
			_, err := New(cfg)
			if !errors.Is(err, test.want) || !strings.Contains(err.Error(), test.says) {
				t.Errorf("New() = %v, want %v that says %q", err, test.want, test.says)
			}
			if strings.Contains(fmt.Sprint(err), string(key[:31])) {
				t.Errorf("New() = %q, want an error without the key", err)
			}
		})
	}
}

// With a key, a node may bind to addresses other than loopback.
func TestNewAcceptsAnyAddressWithAKey(t *testing.T) {
	cfg := loopbackConfig()
	cfg.Bind = "0.0.0.0:0"
	cfg.Keys = [][]byte{key32}
	if _, err := New(cfg); err != nil {
		t.Errorf("New() = %v, want nil", err)
	}
}

// Leave fails at once if Run was never called.
func TestLeaveBeforeRunFails(t *testing.T) {
	m, err := New(loopbackConfig())
	if err != nil {
		t.Fatal(err)
	}
	if err := m.Leave(t.Context()); !errors.Is(err, ErrNotRunning) {
		t.Errorf("Leave() = %v, want %v", err, ErrNotRunning)
	}
}

// A node that was created without a key cannot turn encryption on later.
func TestInstallKeyFailsWithoutEncryption(t *testing.T) {
	m, err := New(loopbackConfig())
	if err != nil {
		t.Fatal(err)
	}
	if err := m.ChangeKeys(KeyChange{Install: key32}); !errors.Is(err, ErrNoKey) {
		t.Errorf("ChangeKeys(Install) = %v, want %v", err, ErrNoKey)
	}
}
