//go:build !linux

package database

import "syscall"

// corruptionErrnos are the errors with which the kernel reports that stored data is invalid.
var corruptionErrnos = []syscall.Errno{syscall.EBADMSG}
