//go:build !linux && !darwin

package platform

import (
	"errors"
	"net"
	"net/netip"
)

func socketOwner(_, _ netip.AddrPort) (int, error) { return 0, errors.ErrUnsupported }

func stillConnected(net.Conn) error { return errors.ErrUnsupported }
