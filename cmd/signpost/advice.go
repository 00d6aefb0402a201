package main

import (
	"crypto/tls"
	"net"
	"path/filepath"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/api/health"
	"github.com/signpost-index/signpost/cmd/signpost/internal/screen"
	"github.com/signpost-index/signpost/internal/base/advice"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/serve/membership"
)

// This file derives an advice.Setup from the flags of a command or a daemon, so that the commands which they suggest work as printed.

// metaSetup is the key of the command's advice.Setup in an app's Metadata.
const metaSetup = "setup"

// setupOf returns the Setup of the running command. It is zero for a command that calls no daemon.
func setupOf(app *cli.App) advice.Setup {
	setup, _ := app.Metadata[metaSetup].(advice.Setup)
	return setup
}

// suggest returns the words of a message for stderr, with its commands completed for the user of the running command.
func suggest(c *cli.Context, message advice.Text) string {
	layout := screen.For(c.App.ErrWriter, false)
	layout.Setup = setupOf(c.App)
	return layout.Suggest(message)
}

// clientSetup returns the Setup of a command with the flag --admin, after useMember. chosen reports whether the user set that flag.
func clientSetup(c *cli.Context, chosen bool) advice.Setup {
	at := c.String(flagAdmin)
	if member := memberOf(c); member != nil {
		setup := advice.Setup{DataDir: absolute(c.String(flagData))}
		if chosen {
			setup.Indexer = member.called.Address
		}
		return setup
	}
	setup := credentials(c)
	switch strings.Fields(c.Command.HelpName)[1] {
	case "pool":
		setup.Assigner = at
	case "policy", "health": // the daemon is of either kind, and suggests only commands that it serves
		setup.Assigner, setup.Indexer = at, at
	default:
		setup.Indexer = at
	}
	return setup
}

// directorySetup returns the Setup for the daemon of a data directory. It is zero unless that daemon has joined a pool.
func directorySetup(dir string) advice.Setup {
	if _, err := membership.NewClient(dir); err != nil {
		return advice.Setup{}
	}
	return advice.Setup{DataDir: absolute(dir)}
}

// credentials returns a Setup with the files that the flags name, but without addresses.
func credentials(c *cli.Context) advice.Setup {
	path := func(flag string) string { return absolute(c.String(flag)) }
	return advice.Setup{TokenFile: path(flagAdminToken), TLSRoots: path(flagTLSRoots), TLSCert: path(flagTLSCert), TLSKey: path(flagTLSKey)}
}

// absolute makes a path independent of the working directory, unless it is empty.
func absolute(path string) string {
	if abs, err := filepath.Abs(path); err == nil && path != "" {
		return abs
	}
	return path
}

// daemonSetup returns the Setup of a separate indexer or assigner, given its admin listener. The other listener is nil.
func daemonSetup(c *cli.Context, indexer, assigner net.Listener) advice.Setup {
	setup := credentials(c)
	setup.Indexer, setup.Assigner = verifiableURL(c, indexer), verifiableURL(c, assigner)
	setup.SecretFile = absolute(c.String(flagIndexSecret))
	setup.TLSCert, setup.TLSKey = "", "" // they identify the daemon, not an operator
	if _, err := admin.ReadTokenFile(setup.TokenFile); err != nil && setup.TokenFile != "" {
		setup.TokenFile = advice.UnknownFile // the file lists several callers, and each has a file of their own
	}
	return setup
}

// verifiableURL is like baseURL, but uses a name from the daemon's certificate if that is not valid for the listener's address.
func verifiableURL(c *cli.Context, ln net.Listener) string {
	url := baseURL(ln)
	address, isTLS := strings.CutPrefix(url, "https://")
	if !isTLS {
		return url
	}
	host, port, _ := net.SplitHostPort(address)
	pair, err := tls.LoadX509KeyPair(c.String(flagTLSCert), c.String(flagTLSKey))
	if err != nil || pair.Leaf == nil || pair.Leaf.VerifyHostname(host) == nil {
		return url
	}
	for _, name := range slices.Concat(pair.Leaf.DNSNames, text.All(pair.Leaf.IPAddresses)) {
		if !strings.HasPrefix(name, "*") {
			return "https://" + net.JoinHostPort(name, port)
		}
	}
	return url
}

// completeReport completes the commands in the health report of the daemon at a URL, which may be of any kind.
func completeReport(setup advice.Setup, url string, r health.Report) {
	if !setup.Joined() {
		setup.Indexer, setup.Assigner = url, url
	}
	for i := range r.Conditions {
		c := &r.Conditions[i]
		c.Remedy, c.Commands = setup.Complete(c.Commands.In(c.Remedy)).Unpack()
	}
}
