package main

import (
	"bufio"
	"cmp"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/redis/go-redis/v9"
)

const (
	echoName = "a bare Go server that echoes probes"
	// peerKeyFile has the certificate and the key of Redis or of the bare server.
	peerKeyFile = "peer.pem"
)

// newTarget finds an address for a peer, and writes a self-signed certificate with the kind of key that nodes have.
func (r *rig) newTarget(name string) (t target, err error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return t, err
	}
	template := &x509.Certificate{IPAddresses: []net.IP{net.ParseIP(loopback.ip)}, NotAfter: started.Add(lifetime)}
	certificate, err1 := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	private, err2 := x509.MarshalPKCS8PrivateKey(key)
	addr, err3 := freeAddr()
	if err := errors.Join(err1, err2, err3); err != nil {
		return t, err
	}

	t = target{name, addr, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certificate})}
	both := slices.Concat(t.Certificate, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private}))
	return t, os.WriteFile(filepath.Join(r.dir, peerKeyFile), both, 0o600)
}

func (t target) dial() (net.Conn, error) {
	return tls.DialWithDialer(&net.Dialer{Timeout: patience}, "tcp", t.Addr, trusting(t.Certificate))
}

// startPublisher starts one Redis with TLS, which fsyncs each revocation and publishes it.
func (r *rig) startPublisher(ctx context.Context) (followed, error) {
	t, err := r.newTarget(redisName)
	if err != nil {
		return followed{}, err
	}
	file := filepath.Join(r.dir, peerKeyFile)
	s, err := r.startRedis(ctx, "redis", slices.Concat(fsyncAlways, []string{
		"--tls-port", portOf(t.Addr), "--tls-cert-file", file, "--tls-key-file", file, "--tls-auth-clients", "no",
	})...)
	if err != nil {
		return followed{}, err
	}

	writer := redis.NewClient(&redis.Options{
		Addr: t.Addr, TLSConfig: trusting(t.Certificate), PoolSize: manyCallers, MinIdleConns: manyCallers,
		ReadTimeout: writeTimeout,
	})
	r.onExit(func() { _ = writer.Close() })
	revoke := func(id string) error {
		p := writer.Pipeline()
		p.Set(ctx, id, 1, lifetime)
		p.Publish(ctx, revocationsChannel, id)
		_, err := p.Exec(ctx)
		return err
	}
	return followed{t, []int{s.pid()}, revoke}, writer.Ping(ctx).Err()
}

// subscribe follows Redis with the least work: it looks for an expected id in each line.
func (f *followers) subscribe(t target) error {
	c, err := t.dial()
	if err != nil {
		return err
	}
	if _, err := fmt.Fprintf(c, "SUBSCRIBE %s\r\n", revocationsChannel); err != nil {
		return err
	}
	lines := bufio.NewScanner(c)
	for lines.Text() != ":1" { // the end of the confirmation
		if !lines.Scan() {
			return fmt.Errorf("SUBSCRIBE: %w", cmp.Or(lines.Err(), io.EOF))
		}
	}

	go func() {
		for lines.Scan() {
			if line := lines.Bytes(); len(line) == idLength {
				f.expected.Load().saw(string(line))
			}
		}
		f.failure.set(fmt.Errorf("a subscriber: %w", cmp.Or(lines.Err(), io.EOF)))
	}()
	return nil
}

var idLength = len(id(0))

// startEcho starts this program as the bare server.
func (r *rig) startEcho(ctx context.Context) (followed, error) {
	t, err1 := r.newTarget(echoName)
	self, err2 := os.Executable()
	if err := errors.Join(err1, err2); err != nil {
		return followed{}, err
	}
	s, err := r.launch(ctx, r.dir, listening(t.Addr), self, "-echo", t.Addr)
	if err != nil {
		return followed{}, err
	}
	return followed{target: t, pids: []int{s.pid()}}, nil
}

// serveEcho does the least that a Go server with TLS can do for clients that probe it.
func serveEcho(addr string) error {
	certificate, err := tls.LoadX509KeyPair(peerKeyFile, peerKeyFile)
	if err != nil {
		return err
	}
	l, err := tls.Listen("tcp", addr, &tls.Config{Certificates: []tls.Certificate{certificate}})
	if err != nil {
		return err
	}

	for {
		c, err := l.Accept()
		if err != nil {
			return err
		}
		go func() {
			defer c.Close()
			_, _ = io.CopyBuffer(c, c, make([]byte, 64)) // the prober reports a failure
		}()
	}
}

// probe sends the bare server a probe each second, from the offset on.
func (f *followers) probe(t target, offset time.Duration) error {
	c, err := t.dial()
	if err != nil {
		return err
	}

	go func() {
		time.Sleep(offset) // spreads the probes over the second, as those of replicas are
		message := make([]byte, 16)
		for ticks := time.Tick(time.Second); f.failure.get() == nil; <-ticks {
			_, err := c.Write(message)
			if err == nil {
				_, err = io.ReadFull(c, message)
			}
			f.failure.set(err)
		}
	}()
	return nil
}
