package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os/exec"
	"slices"
	"strings"
	"syscall"
)

// host is where a server runs: on loopback, or in a network namespace on the bridge. The namespaces have no names, so
// the kernel removes them with their last process, however the benchmark ends.
type host struct {
	ip    string
	enter []string // the prefix of a command line; it execs the program, which keeps its process id
}

var loopback = host{ip: "127.0.0.1"}

func onLoopback(count int) []host { return slices.Repeat([]host{loopback}, count) }

// clientIP is the address of the bridge, and so that of all clients.
const clientIP = "10.77.0.254"

// inNewNetwork starts a process in an empty network namespace.
func inNewNetwork() *syscall.SysProcAttr {
	attr := dieWithParent()
	attr.Cloneflags = syscall.CLONE_NEWNET
	return attr
}

// canDropPackets returns errMissing without the tools, the privilege or the kernel's support.
func canDropPackets(ctx context.Context) error {
	if err := installed("ip", "nft", "nsenter"); err != nil {
		return err
	}
	cmd := exec.CommandContext(ctx, "nft", "list", "tables")
	cmd.SysProcAttr = inNewNetwork()
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("a network namespace with nftables, which needs root, is %w: %w", errMissing, err)
	}
	return nil
}

// startHosts connects new hosts to this process, which must have been started with inNewNetwork.
func (r *rig) startHosts(ctx context.Context, count int) (hosts []host, err error) {
	addrs, err := net.InterfaceAddrs()
	if err != nil || len(addrs) > 0 {
		return nil, errors.Join(errors.New("this process has no network namespace of its own"), err)
	}
	if err := loopback.configure(ctx, "link set lo up",
		"link add br0 address 02:00:00:00:00:01 up type bridge", // or its MAC address changes with its ports
		"addr add "+clientIP+"/24 dev br0"); err != nil {
		return nil, err
	}
	for i := range count {
		holder := exec.Command("sleep", "infinity")
		holder.SysProcAttr = inNewNetwork()
		if err := holder.Start(); err != nil {
			return nil, err
		}
		r.onExit(func() { _, _ = holder.Process.Kill(), holder.Wait() })
		pid := fmt.Sprint(holder.Process.Pid)
		h := host{fmt.Sprint("10.77.0.", i+1), []string{"nsenter", "--net", "--target", pid}}
		veth := fmt.Sprintf("link add p%d master br0 up type veth peer name eth0 netns %s", i, pid)
		if err := errors.Join(
			loopback.configure(ctx, veth),
			h.configure(ctx, "link set lo up", "link set eth0 up", "addr add "+h.ip+"/24 dev eth0"),
		); err != nil {
			return nil, err
		}
		hosts = append(hosts, h)
	}
	return hosts, nil
}

func (h host) configure(ctx context.Context, commands ...string) error {
	_, err := h.run(ctx, strings.Join(commands, "\n"), "ip", "-batch", "-")
	return err
}

func (h host) command(args ...string) []string { return slices.Concat(h.enter, args) }

func (h host) run(ctx context.Context, input string, args ...string) (string, error) {
	line := h.command(args...)
	cmd := exec.CommandContext(ctx, line[0], line[1:]...)
	cmd.Stdin = strings.NewReader(input + "\n")
	out, err := cmd.CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("%s: %w: %s", args[0], err, lastLines(string(out)))
	}
	return string(out), nil
}
