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
		"no name":                {func(c *Config) { c.Name = "" }, ErrConfig, "Name"},
		"name with a slash":      {func(c *Config) { c.Name = "a/b" }, ErrConfig, "Name"},
		"name with a line break": {func(c *Config) { c.Name = "a\nb" }, ErrConfig, "Name"},
		"no address":             {func(c *Config) { c.Bind = "" }, ErrConfig, "Bind"},
		"address by name":        {func(c *Config) { c.Bind = "localhost:1" }, ErrConfig, "ip:port"},
		"advertise nothing":      {func(c *Config) { c.Advertise = "0.0.0.0:1" }, ErrConfig, "Advertise"},
		"no metadata":            {func(c *Config) { c.Meta = nil }, ErrConfig, "Meta"},
		"label":                  {func(c *Config) { c.Label = strings.Repeat("x", 256) }, ErrConfig, "255"},
		"negative":               {func(c *Config) { c.RejoinEvery = -1 }, ErrConfig, "RejoinEvery"},
		"clear beyond loopback":  {func(c *Config) { c.Bind = "0.0.0.0:7956" }, ErrNoKey, "32 random bytes"},
		"clear on a network":     {func(c *Config) { c.Bind = "192.0.2.1:7956" }, ErrNoKey, "bind to 127.0.0.1"},
		"clear and advertised":   {func(c *Config) { c.Advertise = "192.0.2.1:7956" }, ErrNoKey, ""},
		"size of a key":          {func(c *Config) { c.Keys = [][]byte{key[:31]} }, ErrKeySize, "31"},
		"too many keys": {func(c *Config) {
			for i := range 9 {
				c.Keys = append(c.Keys, bytes.Repeat([]byte{byte(i)}, 16))
			}
		}, ErrKeyLimit, ""},
		"seed without a port": {func(c *Config) { c.Seeds = []string{"host"} }, ErrSeed, "host:port"},
		"seed with port 0":    {func(c *Config) { c.Seeds = []string{"host:0"} }, ErrSeed, ""},
		"SRV with a port":     {func(c *Config) { c.Seeds = []string{"dnssrv+host:1"} }, ErrSeed, "without a port"},
		"too many seeds": {func(c *Config) {
			for i := range 65 {
				c.Seeds = append(c.Seeds, fmt.Sprintf("host:%d", i+1))
			}
		}, ErrSeed, "64"},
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
	if _, err := m.InstallKey(key32); !errors.Is(err, ErrNoKey) {
		t.Errorf("InstallKey() = %v, want %v", err, ErrNoKey)
	}
}
