package platform

import (
	"bytes"
	"encoding/binary"
	"net/netip"
	"os"

	"golang.org/x/sys/unix"
)

// The kinds of record in the kernel's list of sockets, and the bytes of each that are read.
const (
	kindSocket, socketBytes = 0x01, 68 // struct xsocket_n
	kindInpcb, inpcbBytes   = 0x10, 80 // struct xinpcb_n
)

// socketOwner finds the owner of a TCP socket in the list that netstat reads. A listener has no remote.
func socketOwner(local, remote netip.AddrPort) (uid int, err error) {
	list, err := unix.SysctlRaw("net.inet.tcp.pcblist_n")
	if err != nil {
		return 0, os.NewSyscallError("sysctl", err)
	}

	// Each record begins with its length and its kind, and is padded to 8 bytes. A socket follows its addresses.
	word := binary.NativeEndian.Uint32
	for found := false; len(list) >= 8; {
		size, kind := int(word(list)), word(list[4:])
		switch {
		case size < 8 || size > len(list):
			return 0, errNoOwner
		case kind == kindInpcb && size >= inpcbBytes:
			found = isEnd(list[18:], list[64:80], local) && isEnd(list[16:], list[48:64], remote)
		case found && kind == kindSocket && size >= socketBytes && word(list[36:]) == unix.IPPROTO_TCP:
			return int(word(list[64:])), nil
		}
		list = list[min((size+7)&^7, len(list)):]
	}
	return 0, errNoOwner
}

// isEnd reports whether a port and an address are those of end. An IPv4 address is in the last 4 of the 16 bytes.
func isEnd(port, addr []byte, end netip.AddrPort) bool {
	return binary.BigEndian.Uint16(port) == end.Port() && bytes.HasSuffix(addr, end.Addr().AsSlice())
}
