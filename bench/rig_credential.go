package main

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"net/http"

	"github.com/revokd/revokd/internal/shared/transport/nodeurl"
)

// credential lets a caller reach nodes over HTTP/1.1, on connections of its own.
type credential struct {
	url           string // from "revokd url"; empty without a cluster secret
	scheme, token string
	addrs         []string
	http          *http.Client
	lease         string // the id of the lease that its calls ask for, if any
}

// anonymous is for nodes without a cluster secret.
var anonymous = credential{scheme: "http", http: httpClient}

func newCredential(url string) (credential, error) {
	u, err := nodeurl.Parse(url)
	if err != nil {
		return credential{}, err
	}
	transport := &http.Transport{TLSClientConfig: trusting(u.Authorities)}
	client := &http.Client{Transport: transport, Timeout: patience}
	return credential{url: url, scheme: u.Scheme(), token: u.Token, addrs: u.Addrs, http: client}, nil
}

// trusting returns the settings of a client that trusts only these certificates, which are in PEM.
func trusting(certificates []byte) *tls.Config {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(certificates) // without one, each handshake fails and says so
	return &tls.Config{RootCAs: roots}
}

// post sends JSON to a node, and decodes its answer.
func (c credential) post(addr, path string, request, response any) error {
	body, err := json.Marshal(request)
	if err != nil {
		return err
	}
	req, err := http.NewRequest(http.MethodPost, c.scheme+"://"+addr+path, bytes.NewReader(body))
	if err != nil {
		return err
	}
	req.Header.Set("Content-Type", "application/json")
	if c.token != "" {
		req.Header.Set("Authorization", "Bearer "+c.token)
	}
	if c.lease != "" {
		req.Header.Set("Revokd-Lease", c.lease)
	}

	res, err := c.http.Do(req)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	if body, err = io.ReadAll(res.Body); err != nil {
		return err
	}
	if res.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: status %d: %s", path, res.StatusCode, body)
	}
	return json.Unmarshal(body, response)
}
