package main

import (
	"cmp"
	"fmt"
	"net"
	"net/url"
	"path/filepath"
	"strings"

	"github.com/dustin/go-humanize"
	"github.com/urfave/cli/v2"

	"github.com/signpost-index/signpost/cmd/signpost/internal/screen"
	"github.com/signpost-index/signpost/internal/base/advice"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/features/follow"
	"github.com/signpost-index/signpost/internal/serve/membership"
	"github.com/signpost-index/signpost/internal/serve/node"
)

const bannerWidth = 80

// printBanner tells the operator of signpost serve what has started, and how to use it. quota is 0 if there is none.
func printBanner(c *cli.Context, member *membership.Member, public net.Listener, quota int64, n *node.Node) {
	dir, d := c.String(flagData), member.Directory()
	alone := len(d.Machines) == 1
	title := "an index on one machine"
	if !alone {
		title = fmt.Sprintf("one of the %d machines of an index", len(d.Machines))
	}
	limit := "none; --" + flagDiskQuota + " sets one"
	if quota > 0 {
		limit = humanize.IBytes(uint64(quota))
	}

	layout := screen.For(c.App.ErrWriter, false)
	layout.Setup = member.Host().Advice

	var b strings.Builder
	fmt.Fprintf(&b, "signpost serve: %s, data in %s\n", title, text.Name(dir))
	fmt.Fprintf(&b, "  lookups and announces  %s\n", describeListener(public, member.Address()))
	fmt.Fprintf(&b, "  pool port              %s\n", member.Address())
	fmt.Fprintf(&b, "  follows                %s\n", cmp.Or(strings.Join(follow.PublicURLs(n.Follows()), ", "), "no other index"))
	fallback, merge := n.Fallback()
	fallback = strings.Join(follow.PublicURLs([]string{fallback}), "")
	switch {
	case fallback != "" && merge:
		fmt.Fprintf(&b, "  falls back to          %s, for all lookups\n", fallback)
	case fallback != "":
		fmt.Fprintf(&b, "  falls back to          %s\n", fallback)
	case merge:
		fmt.Fprintf(&b, "  falls back to          no other index, so --%s has no effect\n", flagFallbackMerge)
	}
	fmt.Fprintf(&b, "  disk quota             %s\n", limit)
	fmt.Fprintf(&b, "  state                  %s\n", layout.Suggest(advice.PoolList.With()))
	if alone {
		fmt.Fprintf(&b, "To add a machine, copy %s to it, and run this there:\n", text.Name(filepath.Join(dir, membership.TokenFile)))
		fmt.Fprintf(&b, "  %s\n", layout.Suggest(advice.JoinCommand("DIR", member.Address(), quota)))
	}
	rule := strings.Repeat("=", bannerWidth)
	fmt.Fprintf(c.App.ErrWriter, "\n%s\n%s%s\n\n", rule, &b, rule) // a single write, so that no log line interrupts it
}

// describeListener returns the URL of a listener. For one that is bound to all interfaces, it says so, and takes the host from the
// address at which other machines reach this one.
func describeListener(ln net.Listener, machineAddress string) string {
	u, err := url.Parse(baseURL(ln))
	if err != nil || !ln.Addr().(*net.TCPAddr).IP.IsUnspecified() {
		return baseURL(ln)
	}
	host, _, _ := net.SplitHostPort(machineAddress) // the member has validated it
	u.Host = net.JoinHostPort(host, u.Port())
	return fmt.Sprintf("%s, on all interfaces (%s)", u, ln.Addr())
}
