//go:build long

package partition_test

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/revokd/revokd/test/internal/harness"
	"github.com/revokd/revokd/test/internal/netlab"
)

// Each impairment of a netlab relay takes effect, and a TCP connection survives both the relay and its removal.
func TestWeather(t *testing.T) {
	l := netlab.New(t)
	a, b := l.Add(), l.Add()

	// Host b runs an echo server.
	ln, err := b.Listen("tcp", b.At(9))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { ln.Close() })
	go func() {
		for {
			c, err := ln.Accept()
			if err != nil {
				return
			}
			go func() {
				defer c.Close()
				buf := make([]byte, 1<<16)
				for {
					n, err := c.Read(buf)
					if err != nil {
						return
					}
					if _, err := c.Write(buf[:n]); err != nil {
						return
					}
				}
			}()
		}
	}()

	c, err := a.Dial(t.Context(), "tcp", b.At(9))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if err := c.SetDeadline(time.Now().Add(harness.Patience)); err != nil {
		t.Fatal(err)
	}

	// echo sends n random bytes from host a, and returns how long they take to come back.
	echo := func(n int) time.Duration {
		t.Helper()
		began := time.Now()
		sent, got := make([]byte, n), make([]byte, n)
		for i := range sent {
			sent[i] = byte(rand.Uint32())
		}
		done := make(chan error, 1)
		go func() {
			_, err := c.Write(sent)
			done <- err
		}()
		for at := 0; at < n; {
			k, err := c.Read(got[at:])
			if err != nil {
				t.Fatal(err)
			}
			at += k
		}
		if err := <-done; err != nil {
			t.Fatal(err)
		}
		if string(sent) != string(got) {
			t.Fatal("the echo differs from the bytes that were sent")
		}
		return time.Since(began)
	}

	echo(100_000)
	for _, w := range []netlab.Impairment{
		{Delay: 50 * time.Millisecond},
		{Delay: time.Millisecond, Jitter: 20 * time.Millisecond},
		{Duplicate: 0.3},
		{Loss: 0.1},
		{Rate: 500_000},
	} {
		did, end := l.Relay(b, w)
		took := echo(100_000)
		end()
		t.Logf("%+v: 100 000 bytes there and back in %s; %d packets, %d overtaken, %d twice, %d lost",
			w, took.Round(time.Millisecond), did.Forwarded.Load(), did.Overtaken.Load(), did.Duplicated.Load(), did.Lost.Load())
		if took < 2*w.Delay || w.Jitter > 0 && did.Overtaken.Load() == 0 ||
			w.Duplicate > 0 && did.Duplicated.Load() == 0 || w.Loss > 0 && did.Lost.Load() == 0 ||
			w.Rate > 0 && took < 150*time.Millisecond || did.Forwarded.Load() == 0 {
			t.Errorf("Relay(%+v) had no effect, want one in the figures above", w)
		}
		echo(100_000)
	}
}
