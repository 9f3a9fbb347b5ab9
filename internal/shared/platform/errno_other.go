//go:build !windows

package platform

import "syscall"

// Errors of system calls.
const (
	ErrAddrInUse   = syscall.EADDRINUSE
	ErrConnRefused = syscall.ECONNREFUSED
	ErrConnReset   = syscall.ECONNRESET
	ErrConnBroken  = syscall.EPIPE
	ErrDiskFull    = syscall.ENOSPC
	ErrDiskQuota   = syscall.EDQUOT
)
