package app

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"

	"github.com/revokd/revokd/internal/access"
	"github.com/revokd/revokd/internal/shared/atomicfile"
	"github.com/revokd/revokd/internal/shared/platform"
	"github.com/revokd/revokd/internal/shared/transport"
	"github.com/revokd/revokd/internal/shared/transport/bearer"
)

// adminTokenFile has the token for admins whom a node on loopback cannot recognise by their account.
const adminTokenFile = "admin.token"

// tellsAccountsApart reports whether the node trusts a socket by its owner. A dev node does so only if the system names
// owners, because its cluster could not form otherwise.
func (a *agent) tellsAccountsApart() bool {
	if a.cfg.Dev {
		_, err := platform.ListenerOwner(a.listener.Addr())
		return err == nil && a.tls == nil
	}
	return a.tls == nil && !a.cfg.Edge.Insecure
}

// localAccess returns who is an admin on loopback, or nil if that is decided by credentials or by --insecure.
func (a *agent) localAccess() *access.Local {
	if a.cfg.CredentialsFile != "" || !a.tellsAccountsApart() {
		return nil
	}

	path, _ := filepath.Abs(filepath.Join(a.dir, adminTokenFile)) // after an error, reading the file fails too
	token, err := bearer.ReadFile(path)
	if errors.Is(err, os.ErrNotExist) {
		token = bearer.New()
		err = atomicfile.Create(path, []byte(token+"\n"))
	}
	if info, _ := os.Stat(path); info != nil && platform.OpenToOthers(info.Mode()) {
		err = fmt.Errorf("%s is open to all users", path)
	}
	if err != nil { // a node must start on a full disk too
		a.cfg.Logger.Warn("the admins' token is not accepted: delete its file, and restart the node", "error", err)
		token = ""
	}
	return &access.Local{Token: token, TokenFile: path}
}

// dialPeer connects to another node. Without TLS that must belong to an admin's account: any account can gossip, and a
// node believes the records of the members that it dials.
func (a *agent) dialPeer(ctx context.Context, network, addr string) (net.Conn, error) {
	c, err := transport.DialPeer(ctx, network, addr)
	if err != nil || !a.tellsAccountsApart() {
		return c, err
	}

	uid, err := platform.ListenerOwner(c.RemoteAddr())
	if err != nil || !access.OwnAccount(uid) || !access.AddrOf(c.RemoteAddr().String()).IsLoopback() {
		_ = c.Close()
		return nil, fmt.Errorf("%s is not known to belong to this node's account: "+
			"run all nodes under one account, or give them --cluster-secret-file", addr)
	}
	return c, nil
}
