package platform

import "golang.org/x/sys/windows"

// Errors of system calls.
const (
	ErrAddrInUse   = windows.WSAEADDRINUSE
	ErrConnRefused = windows.WSAECONNREFUSED
	ErrConnReset   = windows.WSAECONNRESET
	ErrConnBroken  = windows.WSAECONNABORTED
	ErrDiskFull    = windows.ERROR_DISK_FULL
	ErrDiskQuota   = windows.ERROR_DISK_QUOTA_EXCEEDED
)
