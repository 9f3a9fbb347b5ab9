package main

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"time"

	"github.com/revokd/revokd/internal/atomicfile"
)

// addApplication gives a cluster of an earlier release the URL for applications, and its nodes the credentials that
// accept it. The URL appears last, so the next call completes one that was interrupted.
func (n *newCluster) addApplication(out string, now time.Time) error {
	app := filepath.Join(out, setupApp)
	aside := app + ".tmp"
	var addrs, files []string
	for _, text := range n.nodes {
		name, hosts := nameAndHosts(text)
		dir := filepath.Join(out, setupNodes, name)
		file := filepath.Join(dir, setupCredentials)
		switch {
		case !exists(dir):
			return fmt.Errorf("--add-app: --node %s: missing: there is no %s", name, dir)
		case exists(file) && !exists(aside):
			return fmt.Errorf("--add-app: conflict: %s exists already: add an entry with revokd credentials new --url", file)
		}
		addrs, files = append(addrs, net.JoinHostPort(hosts[0], setupAPIPort)), append(files, file)
	}
	url, credentials, err := applicationFiles(filepath.Join(out, setupCA), addrs, now)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(aside, 0o700); err != nil {
		return err
	}
	for _, file := range files {
		if err := atomicfile.Write(file, credentials); err != nil {
			return err
		}
	}
	if err := atomicfile.Write(filepath.Join(aside, setupURL), url); err != nil {
		return err
	}
	return os.Rename(aside, app)
}
