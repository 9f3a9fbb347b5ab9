package main

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/revokd/revokd/internal/testkit/agentproc"
	"github.com/revokd/revokd/internal/testkit/oracle"
)

// cluster is three real nodes with TLS and bearer tokens.
type cluster struct {
	home  string        // the temporary working directory of all nodes and commands
	model *oracle.Model // predicts the verdicts
	flags []string      // passed to every node
	nodes []*node
	ca    []byte       // the CA certificate, in DER
	web   *http.Client // trusts the CA
}

// node is one real node. It keeps its addresses across restarts.
type node struct {
	name, host  string
	api, gossip string             // listen addresses; the port is 0 until it is known
	advertise   string             // address that other nodes dial, if it differs from api
	gossipProxy string             // likewise for gossip
	alone       bool               // a single node, with the cluster's credentials but without --join
	process     *agentproc.Process // nil while the node is down
}

// started lists every node process that was started, for endOnSignal.
var started struct {
	sync.Mutex
	nodes []*agentproc.Process
}

// secretOf returns the bearer token of a writer.
func secretOf(w oracle.Writer) string { return fmt.Sprintf("rvk_%x", sha256.Sum256([]byte(w.Name))) }

// subscriber is the credential of an application that may have the filter.
var subscriber = oracle.Writer{Name: "subscriber"}

// credentialOf returns the entry of a writer in a file of credentials.
func credentialOf(w oracle.Writer, role string, now time.Time) object {
	entry := object{
		"name": w.Name, "role": role, "sha256": fmt.Sprintf("%x", sha256.Sum256([]byte(secretOf(w)))),
		"expires": now.Add(24 * time.Hour).UTC().Format(time.RFC3339),
	}
	if w.Grant != nil {
		entry["grants"] = []oracle.Claims{w.Grant}
	}
	return entry
}

// newCluster writes the files that the nodes of a history share. The caller must close it, even after an error.
func newCluster(h *oracle.History, flags ...string) (c *cluster, err error) {
	c = &cluster{model: h.Model, flags: flags}
	if *program == "" {
		return c, errors.New("real nodes need -revokd or REVOKD_BIN")
	}
	if c.home, err = os.MkdirTemp("", "conformance"); err != nil {
		return c, err
	}
	return c, c.configure(h.Writers)
}

// startCluster starts the nodes for a history. If wires is not nil, their traffic passes through it and can be
// cut. The caller must close the cluster, even after an error.
func startCluster(h *oracle.History, wires *wiring, flags ...string) (*cluster, error) {
	c, err := newCluster(h, flags...)
	if err != nil {
		return c, err
	}

	for i := 1; i <= 3; i++ {
		n, err := c.newNode(i)
		if err != nil {
			return c, err
		}
		c.nodes = append(c.nodes, n)

		// A proxy must listen before its node starts, but learns the node's API address only afterwards.
		wire := func(string) {}
		if wires != nil {
			if n.advertise, wire, err = wires.listen(n); err != nil {
				return c, err
			}
			if err := wires.listenGossip(n); err != nil {
				return c, err
			}
		}

		if err := c.start(n); err != nil {
			return c, err
		}
		wire(n.api)
	}
	return c, c.ready()
}

// startAlone starts the only node of c.
func (c *cluster) startAlone() (*node, error) {
	n, err := c.newNode(1)
	if err != nil {
		return nil, err
	}
	n.alone, c.nodes = true, []*node{n}
	return n, c.start(n)
}

// balancerHost is the load balancer's number for hostOf. The certificates of all nodes are valid for that host too.
const balancerHost = 100

// hostOf returns a loopback address for one node, so that no other program takes a port while the node is down.
func hostOf(number int) string { return fmt.Sprintf("127.33.%d.%d", os.Getpid()%256, number) }

// newNode issues the certificate of a node, and does not start it.
func (c *cluster) newNode(number int) (*node, error) {
	name, host := fmt.Sprint("n", number), hostOf(number)
	_, err := c.run("ca", "issue", "node", name, "--ca", "ca", "--out", name, "--host", host,
		"--host", hostOf(balancerHost))
	return &node{name: name, host: host, api: host + ":0", gossip: host + ":0"}, err
}

func (c *cluster) close() {
	for _, n := range c.running() {
		c.kill(n)
	}
	_ = os.RemoveAll(c.home) // only temporary files
}

// configure writes the CA, the keys, the issuers and the writers' credentials into c.home, and sets up c.web.
func (c *cluster) configure(writers []oracle.Writer) error {
	var credentials []object
	for _, w := range append(writers, subscriber) {
		role := "writer"
		if w.Name == oracle.Admin.Name {
			role = "admin"
		} else if *withFilter && w.Grant == nil || w.Name == subscriber.Name {
			role = "subscriber,writer"
		}
		credentials = append(credentials, credentialOf(w, role, time.Now()))
	}

	if c.model.Issuers == nil {
		c.flags = append(c.flags, "--jwt-secret-file", "secret", "--token-lifetime", oracle.Lifetime.String())
	} else {
		c.flags = append(c.flags, "--issuers", "issuers.json")
	}

	_, err := c.run("ca", "init", "--cluster", "conformance", "--out", "ca")
	err = errors.Join(err, c.save("secret", oracle.Secret), c.save("admin.token", secretOf(oracle.Admin)),
		c.save("fingerprint.key", "636f6e666f726d616e63652c206b6579"),
		c.save("credentials.json", string(encode(object{"tokens": credentials}))), c.saveIssuers(oracle.Lifetime))
	if err != nil {
		return err
	}

	// Trust the new CA in the suite's own calls.
	text, err := os.ReadFile(filepath.Join(c.home, "ca", "ca.crt"))
	block, _ := pem.Decode(text)
	if block == nil {
		return errors.Join(errors.New("the authority has no certificate"), err)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(text)
	c.ca = block.Bytes
	c.web = &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}, Timeout: waitLimit}
	return nil
}

func (c *cluster) save(name, text string) error {
	return os.WriteFile(filepath.Join(c.home, name), []byte(text), 0o600)
}

// saveIssuers writes the model's issuers to issuers.json, with the given maximum token lifetime.
func (c *cluster) saveIssuers(lifetime time.Duration) error {
	var issuers []object
	for _, iss := range c.model.Issuers {
		entry := object{"issuer": iss, "secret_file": "secret", "max_token_lifetime": lifetime.String()}
		if iss == "" {
			entry["lifetime_without_iat"] = lifetime.String()
		}
		if claim := c.model.UserClaims[iss]; claim != "" {
			entry["user_claim"] = claim
		}
		issuers = append(issuers, entry)
	}
	return c.save("issuers.json", string(encode(object{"issuers": issuers})))
}

// run runs a command of revokd and returns its standard output.
func (c *cluster) run(args ...string) (string, error) {
	var stderr bytes.Buffer
	cmd := exec.Command(*program, args...)
	cmd.Dir, cmd.Env, cmd.Stderr = c.home, []string{"HOME=" + c.home}, &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("revokd %v: %w: %s", args, err, &stderr)
	}
	return string(out), nil
}

// start starts a node and records its addresses. It does not wait for readiness, which may need other nodes.
func (c *cluster) start(n *node) (err error) {
	files := n.name + "/" + n.name
	args := append([]string{
		*program, "agent", "--node-name", n.name, "--data-dir", "data", "--key-file", "fingerprint.key",
		"--credentials", "credentials.json", "--api-addr", n.api,
		"--tls-ca", "ca/ca.crt", "--tls-cert", files + ".crt", "--tls-key", files + ".key",
	}, c.flags...)
	if n.advertise != "" {
		args = append(args, "--api-advertise", n.advertise, "--gossip-advertise", n.gossipProxy)
	}
	if !n.alone {
		args = append(args, "--bootstrap-expect", "3", "--gossip-addr", n.gossip)
		for _, other := range c.running() {
			args = append(args, "--join", cmp.Or(other.gossipProxy, other.gossip))
		}
	}

	ctx, cancel := context.WithTimeout(context.Background(), waitLimit)
	defer cancel()
	config := agentproc.Config{Args: args, Dir: c.home, Env: []string{"HOME=" + c.home}, HTTP: c.web, Unready: true}
	started.Lock()
	n.process, err = agentproc.Start(ctx, config)
	if err == nil {
		started.nodes = append(started.nodes, n.process)
	}
	started.Unlock()
	if err != nil {
		return err
	}

	n.api = strings.TrimPrefix(n.process.URL, "https://")
	if n.alone || n.gossipProxy != "" {
		return nil
	}

	// Ask the node for its gossip port, which later nodes need for --join.
	return until(func() error {
		members, err := c.members(n)
		for _, m := range members {
			if m.Self && m.GossipAddr != "" {
				n.gossip = m.GossipAddr
				return nil
			}
		}
		return errors.Join(fmt.Errorf("%s does not tell its address for gossip", n.name), err)
	})
}

// member is a node in the response of ClusterService/Members.
type member struct {
	Self, Voter, Connected bool
	GossipAddr             string
}

func (c *cluster) members(n *node) ([]member, error) {
	var answer struct{ Members []member }
	_, err := c.call(n, oracle.Admin, "ClusterService/Members", "", object{}, &answer)
	return answer.Members, err
}

// ready waits until each node is ready, and has both others as voters and peers.
func (c *cluster) ready() error {
	return until(func() error {
		for _, n := range c.nodes {
			members, err := c.members(n)
			peers := 0
			for _, m := range members {
				if m.Voter && m.Connected && !m.Self {
					peers++
				}
			}
			if peers != 2 || !n.process.Ready(context.Background()) {
				return errors.Join(fmt.Errorf("%s is not ready:\n%s", n.name, n.process.Stderr()), err)
			}
		}
		return nil
	})
}

// kill kills a node with SIGKILL.
func (c *cluster) kill(n *node) {
	n.process.Kill()
	n.process = nil
	c.web.CloseIdleConnections()
}

// stop sends a node a signal that ends it, and waits for that.
func (c *cluster) stop(n *node, signal os.Signal) error {
	ctx, cancel := context.WithTimeout(context.Background(), waitLimit)
	defer cancel()
	if err := n.process.Signal(signal); err != nil {
		return err
	}
	_, err := n.process.Wait(ctx)
	n.process = nil
	c.web.CloseIdleConnections()
	return err
}

// signal sends a node a signal by its name.
func (n *node) signal(name string) error { return sendSignal(n.process.Pid(), name) }

func (c *cluster) restart(n *node) error {
	if err := c.start(n); err != nil {
		return err
	}
	return c.ready()
}

func (c *cluster) running() (nodes []*node) {
	for _, n := range c.nodes {
		if n.process != nil {
			nodes = append(nodes, n)
		}
	}
	return nodes
}

// url returns the REVOKD_URL of the application.
func (c *cluster) url(addresses []string) string { return c.urlOf(oracle.Application, addresses) }

func (c *cluster) urlOf(w oracle.Writer, addresses []string) string {
	return fmt.Sprintf("https://application:%s@%s?ca=%s", secretOf(w), strings.Join(addresses, ","),
		base64.RawURLEncoding.EncodeToString(c.ca))
}

// refusal is an error response of the API.
type refusal struct {
	Message string
	Details []struct{ Debug struct{ Kind, Code string } }
}

func (r *refusal) Error() string { return r.Message }

// call calls a method of the API, and returns the consistency token (Revokd-After) of the response.
func (c *cluster) call(n *node, as oracle.Writer, method, after string, question object, answer any) (string, error) {
	return c.post(n, as, "/revokd.v1."+method, "Revokd-After", after, question, answer)
}

// post is call for any path. It sends the header unless value is empty.
func (c *cluster) post(
	n *node, as oracle.Writer, path, header, value string, question object, answer any,
) (string, error) {
	r, err := http.NewRequest(http.MethodPost, "https://"+n.api+path, bytes.NewReader(encode(question)))
	if err != nil {
		return "", err
	}
	r.Header.Set("Content-Type", "application/json")
	r.Header.Set("Authorization", "Bearer "+secretOf(as))
	if value != "" {
		r.Header.Set(header, value)
	}

	res, err := c.web.Do(r)
	if err != nil {
		return "", err
	}
	defer res.Body.Close()

	if res.StatusCode != http.StatusOK {
		refused := &refusal{Message: res.Status}
		_ = json.NewDecoder(res.Body).Decode(refused) // on failure the message stays the HTTP status
		return "", refused
	}
	return res.Header.Get("Revokd-After"), json.NewDecoder(res.Body).Decode(answer)
}

// check returns a node's verdict on a token, spelled as the test service spells verdicts.
func (c *cluster) check(n *node, token, after string) (string, error) {
	var answer struct{ Verdict string }
	_, err := c.call(n, oracle.Admin, "RevocationService/Check", after, object{"token": token}, &answer)
	return strings.ToLower(strings.TrimPrefix(answer.Verdict, "VERDICT_")), err
}

// expect returns an error unless the node's verdict on t is want. after is a consistency token, or empty.
func (c *cluster) expect(n *node, t *oracle.Token, after, want string) error {
	verdict, err := c.check(n, t.Text, after)
	if err == nil && verdict != want {
		return fmt.Errorf("the verdict of %s is %s, want %s", n.name, verdict, want)
	}
	return err
}

// tokensMade counts the calls of newToken, to give each token its own jti.
var tokensMade int

// newToken returns a token of the first issuer. Its iat is two seconds in the past, so that a cutoff at the current
// time revokes it.
func (c *cluster) newToken(user, session string) *oracle.Token {
	tokensMade++
	issued := time.Now().Truncate(time.Second).Add(-2 * time.Second)
	claims := oracle.Claims{
		"iss": c.issuer(), "sub": user, "sid": session, "jti": fmt.Sprint("own-", tokensMade), oracle.KeyClaim: "spare",
		"iat": issued.Unix(), "exp": issued.Add(oracle.Lifetime).Unix(),
	}
	return &oracle.Token{Name: user, Claims: claims, Issued: oracle.At(issued), Text: oracle.Sign("JWT", claims)}
}

// keepBusy has s check new tokens until its filter clears one. An automatic filter needs some hundred for that. None
// may be rejected, but a fault may leave one unknown. between is called before each batch.
func (c *cluster) keepBusy(s *service, between func() error) error {
	var wrong error
	batch := 1
	err := until(func() error {
		before, err := s.do("status", nil)
		wrong = cmp.Or(err, between())
		var answers []<-chan reply
		for range batch {
			answers = append(answers, s.send("check", object{"token": c.newToken("busy", "s").Text}))
		}
		for _, answer := range answers {
			r, err := s.await(answer)
			wrong = cmp.Or(wrong, err, expect(r, "active|unknown", ""))
		}

		batch = min(2*batch, 8)
		after, err := s.do("status", nil)
		wrong = cmp.Or(wrong, err)
		if wrong == nil && after.clearedSince(before) <= 0 {
			return fmt.Errorf("the filter clears no new token: its state is %q: %s", after.Filter, after.Reason)
		}
		return nil
	})
	return cmp.Or(wrong, err)
}

// issuer returns the iss of the tokens from newToken.
func (c *cluster) issuer() string {
	if c.model.Issuers == nil {
		return "https://own.test"
	}
	return c.model.Issuers[0]
}
