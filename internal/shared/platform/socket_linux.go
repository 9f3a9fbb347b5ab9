package platform

import (
	"encoding/binary"
	"net/netip"
	"os"
	"strings"
	"sync"

	"golang.org/x/sys/unix"
)

// socketOwner asks the kernel for the owner of one TCP socket, as ss does; see sock_diag(7). A listener has no remote.
func socketOwner(local, remote netip.AddrPort) (uid int, err error) {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, unix.NETLINK_SOCK_DIAG)
	if err != nil {
		return 0, os.NewSyscallError("socket", err)
	}
	defer unix.Close(fd)

	// The kernel answers during the write, so the read never waits.
	var answer [512]byte
	_, err = unix.Write(fd, diagRequest(local, remote))
	if err == nil {
		_, _, err = unix.Recvfrom(fd, answer[:], unix.MSG_DONTWAIT)
	}
	if err != nil {
		return 0, os.NewSyscallError("sock_diag", err)
	}

	// The body is a struct inet_diag_msg. A socket that has been closed has no inode, and may be reported as root's. In
	// place of a connection that is gone, the kernel reports whoever listens on its port.
	kind, body := binary.NativeEndian.Uint16(answer[4:]), answer[unix.SizeofNlMsghdr:]
	state, inode := body[1], binary.NativeEndian.Uint32(body[68:])
	uid = int(binary.NativeEndian.Uint32(body[64:]))
	connected := state == unix.BPF_TCP_ESTABLISHED || state == unix.BPF_TCP_FIN_WAIT1 || state == unix.BPF_TCP_FIN_WAIT2
	if kind != unix.SOCK_DIAG_BY_FAMILY || inode == 0 || connected != remote.IsValid() ||
		uid == overflowUID && !mapsAllUsers() {
		return 0, errNoOwner
	}
	return uid, nil
}

// diagRequest returns a netlink header and a struct inet_diag_req_v2.
func diagRequest(local, remote netip.AddrPort) []byte {
	b := make([]byte, unix.SizeofNlMsghdr+56)
	binary.NativeEndian.PutUint32(b, uint32(len(b)))
	binary.NativeEndian.PutUint16(b[4:], unix.SOCK_DIAG_BY_FAMILY)
	binary.NativeEndian.PutUint16(b[6:], unix.NLM_F_REQUEST)

	body := b[unix.SizeofNlMsghdr:]
	body[0], body[1] = unix.AF_INET6, unix.IPPROTO_TCP
	if local.Addr().Is4() {
		body[0] = unix.AF_INET
	}
	binary.BigEndian.PutUint16(body[8:], local.Port())
	binary.BigEndian.PutUint16(body[10:], remote.Port())
	copy(body[12:], local.Addr().AsSlice())
	copy(body[28:], remote.Addr().AsSlice())
	binary.NativeEndian.PutUint64(body[48:], ^uint64(0)) // any cookie
	return b
}

// overflowUID is how a user namespace shows all the users that it does not map. It is also the id of the user nobody.
const overflowUID = 65534

// mapsAllUsers reports whether every user has an id of its own in the user namespace of this process.
var mapsAllUsers = sync.OnceValue(func() bool {
	ranges, err := os.ReadFile("/proc/self/uid_map")
	return os.IsNotExist(err) || strings.HasSuffix(string(ranges), " 4294967295\n")
})
