//go:build !linux

package deadconn

import (
	"net"
	"time"
)

// setUserTimeout does nothing, because TCP_USER_TIMEOUT is specific to Linux.
func setUserTimeout(*net.TCPConn, time.Duration) {}
