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

	"github.com/redis/go-redis/v9"
)

// peerKeyFile has the certificate and the key of Redis or of the bare server.
const peerKeyFile = "peer.pem"

// newTarget finds an address for a peer. For TLS it writes a self-signed certificate with the nodes' kind of key.
func (r *rig) newTarget(name string, over transport) (t target, err error) {
	t.Name = name
	if t.Addr, err = freeAddr(); err != nil || over == withoutTLS {
		return t, err
	}

	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return t, err
	}
	template := &x509.Certificate{IPAddresses: []net.IP{net.ParseIP(loopback.ip)}, NotAfter: started.Add(lifetime)}
	certificate, err1 := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	private, err2 := x509.MarshalPKCS8PrivateKey(key)
	if err := errors.Join(err1, err2); err != nil {
		return t, err
	}

	t.Certificate = pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certificate})
	both := slices.Concat(t.Certificate, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private}))
	return t, os.WriteFile(filepath.Join(r.dir, peerKeyFile), both, 0o600)
}

func (t target) dial() (net.Conn, error) {
	if t.Certificate == nil {
		return net.DialTimeout("tcp", t.Addr, patience)
	}
	return tls.DialWithDialer(&net.Dialer{Timeout: patience}, "tcp", t.Addr, trusting(t.Certificate))
}

// startPublisher starts one Redis, which fsyncs each revocation and publishes it.
func (r *rig) startPublisher(ctx context.Context, over transport) (followed, error) {
	t, err := r.newTarget(redisName, over)
	if err != nil {
		return followed{}, err
	}
	flags, file := fsyncAlways, filepath.Join(r.dir, peerKeyFile)
	if over == withTLS {
		flags = slices.Concat(flags, []string{
			"--tls-port", portOf(t.Addr), "--tls-cert-file", file, "--tls-key-file", file, "--tls-auth-clients", "no",
		})
	}
	s, err := r.startRedis(ctx, "redis", flags...)
	if err != nil {
		return followed{}, err
	}
	if over == withoutTLS {
		t.Addr = s.addr
	}

	writer := redis.NewClient(&redis.Options{
		Addr: t.Addr, Dialer: func(context.Context, string, string) (net.Conn, error) { return t.dial() },
		PoolSize: manyCallers, MinIdleConns: manyCallers, ReadTimeout: writeTimeout,
	})
	r.onExit(func() { _ = writer.Close() })
	revoke := func(id string) error {
		p := writer.Pipeline()
		p.Set(ctx, id, 1, lifetime)
		p.Publish(ctx, revocationsChannel, id)
		_, err := p.Exec(ctx)
		return err
	}
	return followed{target: t, pids: []int{s.pid()}, revoke: revoke}, writer.Ping(ctx).Err()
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
