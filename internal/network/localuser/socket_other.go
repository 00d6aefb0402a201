//go:build !linux

package localuser

import (
	"context"
	"fmt"
	"net/netip"
	"os/exec"
	"strconv"
	"strings"
	"time"
)

const (
	lsof        = "/usr/sbin/lsof" // part of macOS
	lsofTimeout = 5 * time.Second
)

// socketOwner returns the user ID of a process whose socket is connected from one address to another. Unless this process runs as root,
// it sees only the sockets of its own user.
func socketOwner(ctx context.Context, from, to netip.AddrPort) (int, error) {
	ctx, cancel := context.WithTimeout(ctx, lsofTimeout)
	defer cancel()
	// The output has a line "uID" for each process, followed by a line "nFROM->TO" for each of its sockets.
	out, err := exec.CommandContext(ctx, lsof, "-nPw", "-Fun", fmt.Sprint("-iTCP:", from.Port())).Output()
	if err != nil {
		return 0, fmt.Errorf("%s: %w", lsof, err)
	}
	user := ""
	for line := range strings.SplitSeq(string(out), "\n") {
		if id, ok := strings.CutPrefix(line, "u"); ok {
			user = id
		} else if line == fmt.Sprintf("n%s->%s", from, to) {
			return strconv.Atoi(user)
		}
	}
	return 0, errNoSocket
}
