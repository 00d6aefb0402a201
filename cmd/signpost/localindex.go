package main

import (
	"net"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/signpost-index/signpost/internal/base/text"
)

// readingPoolCommands are the subcommands of signpost pool that find the local index automatically. A command that changes a pool must
// name it.
var readingPoolCommands = []string{"list", "explain", "events", "history", "plan", "tasks"}

// findLocalIndex sets --data to the directory of the signpost serve that runs on this machine, if the command names no pool. An assigner at
// the default address takes precedence.
func findLocalIndex(c *cli.Context) error {
	name := strings.TrimPrefix(c.Command.HelpName, "signpost pool ")
	if !slices.Contains(readingPoolCommands, name) || c.IsSet(flagAdmin) || c.IsSet(flagData) {
		return nil
	}
	if conn, err := net.DialTimeout("tcp", text.Host(defaultAssignerAdmin), time.Second); err == nil {
		return conn.Close()
	}
	daemons, _ := localDaemons(c.Context) // if none is found, the command's own error asks for --data
	daemons = slices.DeleteFunc(daemons, func(d daemon) bool { return d.Role != "serve" })
	if len(daemons) != 1 || daemons[0].dataDir == "" {
		return nil
	}
	return c.Set(flagData, daemons[0].dataDir)
}
