package setupcmd

import (
	"crypto/rand"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"go.yaml.in/yaml/v3"

	"github.com/revokd/revokd/internal/app"
	"github.com/revokd/revokd/internal/cli/agentcmd"
	"github.com/revokd/revokd/internal/cli/cmdutil"
	"github.com/revokd/revokd/internal/devissuer"
	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/atomicfile"
	"github.com/revokd/revokd/internal/shared/pki"
	"github.com/revokd/revokd/internal/shared/textfile"
	"github.com/revokd/revokd/internal/shared/transport/nodeurl"
)

// Names of the files that setup makes for each node, beside its certificate.
const (
	configFile         = "config.yaml"
	gossipKeyFile      = "gossip.key"
	fingerprintKeyFile = "fingerprint.key"
	issuersFile        = "issuers.json"
	credentialsFile    = "credentials.yaml"
	jwksFile           = "jwks.json"
)

// Names of the directories that setup makes.
const (
	defaultOutDir = "cluster"
	caDir         = "ca"
	nodesDir      = "nodes"
	adminDir      = "admin"
	appName       = "app"     // also the name of the applications' credential
	clientsDir    = "clients" // certificates from ca issue
)

// urlFile is the file in the appName directory that holds the applications' REVOKD_URL.
const urlFile = "revokd.url"

const maxSetupNodes = 64

// setupGossipPort is the gossip port of the nodes that setup configures.
const setupGossipPort = "7956"

// clusterSpec is the cluster that the flags of setup describe.
type clusterSpec struct {
	name                 string
	nodes                []string // NAME or NAME=HOST,HOST
	issuersPath, keyFile string
	domain               app.DomainConfig
}

// nodeConfig is the configuration file that setup writes.
type nodeConfig struct {
	NodeName      string         `yaml:"node-name"`
	APIAddr       string         `yaml:"api-addr"`
	APIAdvertise  string         `yaml:"api-advertise,omitempty"`
	GossipAddr    string         `yaml:"gossip-addr"`
	Join          []string       `yaml:"join,flow"`
	FirstVoters   any            `yaml:"first-voters,flow,omitempty"` // a list, or in an edited file a string
	TLSCert       string         `yaml:"tls-cert"`
	TLSKey        string         `yaml:"tls-key"`
	TLSCA         string         `yaml:"tls-ca"`
	GossipKeyFile string         `yaml:"gossip-key-file"`
	KeyFile       string         `yaml:"key-file"`
	Credentials   string         `yaml:"credentials,omitempty"`
	Rest          map[string]any `yaml:",inline"` // the issuer settings
}

func setupCommand(c *cmdutil.Env) *cobra.Command {
	var n clusterSpec
	var out string
	var ifMissing bool
	cmd := &cobra.Command{
		Use:   "setup",
		Short: "Make all files of a new cluster, or of another node",
		Long: `Make all files of a new cluster. Name each node with its address, and say who signs the tokens, with
the same flags as for "revokd agent". Each node gets a directory of its own. Copy it to the node's
machine, and start the node with "revokd agent --config config.yaml".

  OUT/ca/            the CA; keep its key off the nodes
  OUT/admin/         the certificate of an admin, and settings for commands:
                     export REVOKD_CONFIG=OUT/admin/config.yaml
  OUT/app/           revokd.url, the REVOKD_URL of applications. For a year it can check, and log
                     out, block and unblock single users
  OUT/nodes/NAME/    config.yaml and the files that it names: certificate, keys, issuers, credentials

Keep the fingerprint key safe: without it all revocations are lost. To grow from a single node,
pass its key with --key-file, and the node brings its revocations into the cluster. If you do not
say who signs the tokens, the command configures an example issuer for trials.

If OUT exists already, the command adds nodes to that cluster. They join it, and can vote after
"revokd voters add". Existing files are not overwritten. If you have rotated the gossip key, put the
current one into the new node's gossip.key.`,
		Example: `  revokd setup --node n1=10.0.0.1 --node n2=10.0.0.2 --node n3=10.0.0.3 --jwt-secret-file secret.txt
  revokd agent --config cluster/nodes/n1/config.yaml
  revokd setup --node n4=10.0.0.4`,
		Args: cmdutil.NoArguments,
		RunE: func(*cobra.Command, []string) error {
			if len(n.nodes) == 0 || len(n.nodes) > maxSetupNodes {
				return cmdutil.Usagef("--node: out of range: 1 to %d nodes, each as NAME or NAME=HOST,HOST", maxSetupNodes)
			}

			outExists := exists(out)
			if outExists && ifMissing {
				return c.Write([]byte(out + " exists already: nothing was made\n"))
			}

			build := n.create
			if outExists {
				build = n.addNodes
			}
			names, err := build(out, time.Now())
			if err != nil {
				return explainPKIError(err)
			}

			if a, b := n.findDuplicateAddress(); a != "" {
				fmt.Fprintf(c.Stderr, "note: %s and %s have the same address and ports, so only one of them can run. On one machine with Linux, give them 127.0.0.1, 127.0.0.2 and so on\n", a, b)
			}
			if even := len(names); !outExists && even%2 == 0 {
				fmt.Fprintf(c.Stderr, "note: an even number of voters does not help: %d survive the loss of %d, "+
					"and so do %d. With %d the cluster survives the loss of %d\n", even, even/2-1, even-1, even+1, even/2)
			}

			r := struct {
				Out     string   `json:"out"`
				Cluster string   `json:"cluster"`
				Nodes   []string `json:"nodes"`
			}{out, n.name, names}
			return c.PrintValue(r, func(w io.Writer) {
				fmt.Fprintf(w, "cluster %s in %s\n", n.name, out)
				for _, name := range names {
					fmt.Fprintf(w, "  node   %s  %s\n", name, filepath.Join(out, nodesDir, name))
				}
				if !outExists {
					fmt.Fprintf(w, "  admin  %s\n  app    %s\n",
						filepath.Join(out, adminDir), filepath.Join(out, appName, urlFile))
					fmt.Fprintf(w, "  keep   %s off the nodes\n", filepath.Join(out, caDir, pki.AuthorityKey))
				}

				fmt.Fprintf(w, "\nCopy the directory of each node to its machine, and start the node there:\n\n  %s "+
					"agent --config %s\n\n", cmdutil.ProgramName(), configFile)
				if outExists {
					fmt.Fprintf(w, "The new node joins the others. When it is ready, make it a voter:\n\n  %s voters add %s\n", cmdutil.ProgramName(), names[0])
					fmt.Fprintf(w, "\nKeep the number of voters odd. Add its address to REVOKD_URL, and to %s in REVOKD_CONFIG.\n",
						cmdutil.OtherNodesKey)
					return
				}
				fmt.Fprintf(w, "Give applications the content of %s as REVOKD_URL. It is a secret.\n\n", urlFile)
				fmt.Fprintf(w, "To use commands with this cluster as an admin:\n\n  export REVOKD_CONFIG=%s\n",
					filepath.Join(out, adminDir, configFile))
			})
		},
	}

	cmd.Flags().SortFlags = false
	cmd.Flags().StringArrayVar(&n.nodes, "node", nil, "name and addresses of a node: NAME or NAME=HOST,HOST; may be repeated")
	agentcmd.DomainFlags(cmd.Flags(), &n.domain, &n.issuersPath)
	cmdutil.FileVar(cmd.Flags(), &n.keyFile, "key-file", "", "file with the fingerprint key of an existing single node (default: a new key)")
	cmd.Flags().StringVar(&n.name, "cluster", "", "name of the cluster in its certificates: lower-case letters, digits, dashes (default revokd)")
	cmdutil.FileVar(cmd.Flags(), &out, "out", defaultOutDir, "directory for the files")
	cmd.Flags().BoolVar(&ifMissing, "if-missing", false, "succeed without a change if the directory exists")
	c.AddOutputFlag(cmd)
	cmd.AddCommand(composeCommand(c))
	return cmd
}

// stagingDir returns the path of a temporary directory next to out, after removing any leftover. Files are written
// there and renamed into place at the end, so that an interrupted run leaves no half-written cluster.
func stagingDir(out string) (string, error) {
	dir := strings.TrimSuffix(out, string(filepath.Separator)) + ".tmp"
	return dir, os.RemoveAll(dir)
}

// create generates the files of a new cluster in out, and returns the names of its nodes.
func (n *clusterSpec) create(out string, now time.Time) (names []string, err error) {
	if n.name == "" {
		n.name = "revokd"
	}
	files, settings, err := n.sharedFiles()
	if err != nil {
		return nil, err
	}

	staging, err := stagingDir(out)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(staging)) }()
	authority, err := pki.Create(filepath.Join(staging, caDir), n.name, pki.AuthorityLifetime, false, now)
	if err != nil {
		return nil, err
	}

	template := nodeConfig{GossipKeyFile: gossipKeyFile, KeyFile: fingerprintKeyFile, Rest: settings}
	var addrs, voters []string
	for _, text := range n.nodes {
		name, hosts := nameAndHosts(text)
		voters = append(voters, name)
		template.Join = append(template.Join, net.JoinHostPort(hosts[0], setupGossipPort))
		addrs = append(addrs, net.JoinHostPort(hosts[0], nodeurl.DefaultPort))
	}
	template.FirstVoters = voters
	template.Credentials = credentialsFile
	if names, err = n.writeNodeDirs(staging, authority, template, files, now); err != nil {
		return nil, err
	}

	if err := writeAppCredentials(staging, names, addrs, now); err != nil {
		return nil, err
	}
	if _, err := authority.Issue(filepath.Join(staging, adminDir), pki.Request{Role: pki.RoleAdmin, Name: "admin"},
		false, now); err != nil {
		return nil, err
	}
	if err := atomicfile.Create(filepath.Join(staging, adminDir, configFile), adminConfig(addrs)); err != nil {
		return nil, err
	}

	return names, os.Rename(staging, out)
}

// adminConfig returns the settings with which commands find the nodes and act as an admin.
func adminConfig(addrs []string) []byte {
	text := fmt.Appendf(nil, "# For commands: export REVOKD_CONFIG=FILE, with the path of this file.\napi-addr: %q\ntls-cert: admin.crt\ntls-key: admin.key\ntls-ca: %s\n",
		addrs[0], pki.AuthorityCert)
	if len(addrs) > 1 {
		text = append(text, cmdutil.OtherNodesKey+":\n"...)
	}
	for _, addr := range addrs[1:] {
		text = fmt.Appendf(text, "  - %q\n", addr)
	}
	return text
}

// addNodes generates the files of additional nodes, modeled on an existing node in out. The new nodes join the cluster
// instead of bootstrapping it.
func (n *clusterSpec) addNodes(out string, now time.Time) (names []string, err error) {
	authority, err := pki.Open(filepath.Join(out, caDir))
	if err != nil {
		return nil, fmt.Errorf("--out: %s exists already, and no node can be added to it: %w", out, err)
	}
	if n.name != "" && n.name != authority.Cluster() || n.issuersPath != "" || n.keyFile != "" ||
		!reflect.DeepEqual(n.domain, app.DomainConfig{}) {
		return nil, fmt.Errorf("--out: %s exists already: nothing is overwritten. To add a node, use only --node and --out", out)
	}
	n.name = authority.Cluster()

	// Take the configuration and the shared files from the first existing node.
	paths, err := fs.Glob(os.DirFS(out), nodesDir+"/*/"+configFile)
	if err != nil || len(paths) == 0 {
		return nil, errors.Join(fmt.Errorf("--out: conflict: %s exists already, but no node in it has a %s", out,
			configFile), err)
	}
	model := filepath.Join(out, filepath.FromSlash(paths[0]))
	text, err := os.ReadFile(model)
	if err != nil {
		return nil, err
	}
	var template nodeConfig
	if err := yaml.Unmarshal(text, &template); err != nil {
		return nil, fmt.Errorf("%s: %w", model, err)
	}
	template.FirstVoters = nil
	delete(template.Rest, "bootstrap-expect") // earlier releases wrote this instead of first-voters
	files, err := readNodeSharedFiles(filepath.Dir(model), template.NodeName)
	if err != nil {
		return nil, err
	}

	for _, text := range n.nodes {
		name, _ := nameAndHosts(text)
		if at := filepath.Join(out, nodesDir, name); exists(at) {
			return nil, fmt.Errorf("--node %s: %s exists already: nothing is overwritten", name, at)
		}
	}

	// Stage the files inside out, so that they get the same owner as that directory.
	staging, err := stagingDir(filepath.Join(out, nodesDir))
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(staging)) }()
	if names, err = n.writeNodeDirs(staging, authority, template, files, now); err != nil {
		return nil, err
	}
	for _, name := range names {
		if err := os.Rename(filepath.Join(staging, nodesDir, name), filepath.Join(out, nodesDir, name)); err != nil {
			return nil, err
		}
	}
	return names, nil
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

// writeNodeDirs writes a directory for each node below dir, with its certificate, its config.yaml and a copy of files.
func (n *clusterSpec) writeNodeDirs(
	dir string, authority *pki.Authority, template nodeConfig, files map[string][]byte, now time.Time,
) (names []string, err error) {
	for _, text := range n.nodes {
		name, hosts := nameAndHosts(text)
		at := filepath.Join(dir, nodesDir, name)
		if _, err := authority.Issue(at, pki.Request{Role: pki.RoleNode, Name: name, Hosts: append([]string{name}, hosts...)}, false, now); err != nil {
			return nil, fmt.Errorf("--node %s: %w", name, err)
		}
		config, err := template.marshalForNode(name, hosts[0])
		if err != nil {
			return nil, fmt.Errorf("--node %s: %w", name, err)
		}

		own := maps.Clone(files)
		own[configFile] = config
		for file, content := range own {
			path := filepath.Join(at, filepath.FromSlash(file))
			if err := atomicfile.MkdirAll(filepath.Dir(path)); err != nil {
				return nil, err
			}
			if err := atomicfile.Create(path, content); err != nil {
				return nil, err
			}
		}
		names = append(names, name)
	}
	return names, nil
}

// nameAndHosts parses a value of --node, NAME or NAME=HOST,HOST. The first host is the one that other nodes dial.
func nameAndHosts(text string) (name string, hosts []string) {
	name, list, _ := strings.Cut(text, "=")
	if list == "" {
		return name, []string{name}
	}
	return name, strings.Split(list, ",")
}

// findDuplicateAddress returns the names of two nodes that have the same address, or empty strings if there are none.
func (n *clusterSpec) findDuplicateAddress() (a, b string) {
	at := map[string]string{}
	for _, text := range n.nodes {
		name, hosts := nameAndHosts(text)
		if other, taken := at[hosts[0]]; taken {
			return other, name
		}
		at[hosts[0]] = name
	}
	return "", ""
}

// marshalForNode returns the config.yaml of one node, with c as the template.
func (c nodeConfig) marshalForNode(name, host string) ([]byte, error) {
	c.NodeName = name
	c.TLSCert = name + ".crt"
	c.TLSKey = name + ".key"
	c.TLSCA = pki.AuthorityCert
	c.APIAddr = net.JoinHostPort(host, nodeurl.DefaultPort)
	c.APIAdvertise = ""
	c.GossipAddr = net.JoinHostPort(host, setupGossipPort)
	// A host name may resolve differently on the node itself, so bind to all interfaces.
	if _, err := netip.ParseAddr(host); err != nil {
		c.APIAdvertise = c.APIAddr
		c.APIAddr = "0.0.0.0:" + nodeurl.DefaultPort
		c.GossipAddr = "0.0.0.0:" + setupGossipPort
	}

	text, err := yaml.Marshal(c)
	return append([]byte("# Settings of the node: revokd agent --config "+configFile+
		". Files are relative to this one.\n"), text...), err
}

// sharedFiles returns the files that every node gets a copy of, by name, and the issuer settings for config.yaml.
func (n *clusterSpec) sharedFiles() (files map[string][]byte, settings map[string]any, err error) {
	var gossip [32]byte
	var fingerprint [16]byte
	rand.Read(gossip[:])
	rand.Read(fingerprint[:])
	files = map[string][]byte{
		gossipKeyFile:      []byte(base64.StdEncoding.EncodeToString(gossip[:]) + "\n"),
		fingerprintKeyFile: []byte(hex.EncodeToString(fingerprint[:]) + "\n"),
	}
	if n.keyFile != "" {
		if _, err := app.Validate("", n.keyFile); err != nil {
			return nil, nil, err
		}
		if files[fingerprintKeyFile], err = readSharedFile(n.keyFile); err != nil {
			return nil, nil, fmt.Errorf("--key-file: %w", err)
		}
		if err := n.checkNodeNameKept(); err != nil {
			return nil, nil, err
		}
	}

	// Without issuer flags, configure an example issuer for trials.
	if n.issuersPath == "" && reflect.DeepEqual(n.domain, app.DomainConfig{}) {
		example, err := devissuer.New()
		if err != nil {
			return nil, nil, err
		}
		files[jwksFile] = example.JWKS()
		files[issuersFile] = fmt.Appendf(nil, "{\"issuers\":[{\"issuer\":%q,\"keys_file\":%q}]}\n",
			example.TokenIssuer().Name, jwksFile)
		return files, map[string]any{"issuers": issuersFile}, nil
	}

	if _, err := validateIssuers(n.issuersPath, n.domain); err != nil {
		return nil, nil, err
	}
	copyFile := func(flag, from, as string) error {
		if files[as] != nil || as == configFile || as == credentialsFile {
			return fmt.Errorf("--%s: %s: conflict: another file of the node has that name: rename it", flag, as)
		}
		if files[as], err = readSharedFile(from); err != nil {
			return fmt.Errorf("--%s: %w", flag, err)
		}
		return nil
	}

	settings = map[string]any{}
	if n.issuersPath != "" {
		settings["issuers"] = issuersFile
		if err := copyFile("issuers", n.issuersPath, issuersFile); err != nil {
			return nil, nil, err
		}
		names, err := app.FilesOfIssuers(n.issuersPath)
		if err != nil {
			return nil, nil, err
		}
		for _, name := range names {
			if err := copyFile("issuers", filepath.Join(filepath.Dir(n.issuersPath), name), name); err != nil {
				return nil, nil, err
			}
		}
	}
	var secrets []string
	for _, path := range n.domain.SecretFiles {
		secrets = append(secrets, filepath.Base(path))
		if err := copyFile("jwt-secret-file", path, filepath.Base(path)); err != nil {
			return nil, nil, err
		}
	}

	// Carry the other issuer flags over into config.yaml.
	if len(secrets) > 0 {
		settings["jwt-secret-file"] = secrets
	}
	if n.domain.Issuer != "" {
		settings["issuer"] = n.domain.Issuer
	}
	if n.domain.JWKSURL != "" {
		settings["jwks-url"] = n.domain.JWKSURL
	}
	if n.domain.NoIssuer {
		settings["no-issuer"] = true
	}
	if n.domain.Audiences != nil {
		settings["audience"] = n.domain.Audiences
	}
	if n.domain.AnyAudience {
		settings["any-audience"] = true
	}
	if n.domain.LogoutAudiences != nil {
		settings["logout-audience"] = n.domain.LogoutAudiences
	}
	if n.domain.UserClaim != "" {
		settings["user-claim"] = n.domain.UserClaim
	}
	if n.domain.SessionClaim != "" {
		settings["session-claim"] = n.domain.SessionClaim
	}
	if n.domain.TokenLifetime != 0 {
		settings["token-lifetime"] = revocation.FormatLifetime(n.domain.TokenLifetime)
	}
	return files, settings, nil
}

// validateIssuers checks the issuer flags and their files as a single node would, and returns the issuers in file.
func validateIssuers(file string, domain app.DomainConfig) ([]string, error) {
	single := app.AgentConfig{NodeName: "setup", DataDir: ".", IssuersFile: file, Domain: domain}
	single.Node.Durability = node.DurabilityMemory
	return app.ValidateConfig(single)
}

// checkNodeNameKept returns an error if --key-file lies in the data directory of an existing node whose name is not
// among the --node flags. Data is stored by node name, so under a new name that node would start without its
// revocations.
func (n *clusterSpec) checkNodeNameKept() error {
	path, err := filepath.Abs(n.keyFile)
	if err != nil || !exists(filepath.Join(filepath.Dir(path), "journal")) {
		return err
	}

	former := filepath.Base(filepath.Dir(path))
	for _, text := range n.nodes {
		if name, _ := nameAndHosts(text); name == former {
			return nil
		}
	}
	return fmt.Errorf("--key-file: conflict: the revocations of node %s are beside it. Use the same name in the cluster: --node %s=HOST", former, former)
}

// readSharedFile reads a key file or an issuers file of at most 4 MiB. Errors omit a path that may be a secret.
func readSharedFile(path string) ([]byte, error) {
	b, err := textfile.ReadBytes(path, 4<<20)
	return b, textfile.HideName(err)
}

// readNodeSharedFiles reads the files in a node's directory that a new node needs too: all but its TLS files and
// config.yaml.
func readNodeSharedFiles(dir, name string) (map[string][]byte, error) {
	files := map[string][]byte{}
	err := fs.WalkDir(os.DirFS(dir), ".", func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() ||
			slices.Contains([]string{name + ".crt", name + ".key", pki.AuthorityCert, configFile}, path) {
			return err
		}
		files[path], err = readSharedFile(filepath.Join(dir, filepath.FromSlash(path)))
		return err
	})
	return files, err
}
