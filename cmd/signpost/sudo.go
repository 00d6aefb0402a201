package main

import (
	"os"
	"path/filepath"

	"github.com/urfave/cli/v2"

	"github.com/signpost-index/signpost/cmd/signpost/internal/owner"
	"github.com/signpost-index/signpost/internal/base/text"
)

// checkOwners refuses to run a daemon as root with the state of another user. A daemon is often killed, so it cannot be relied on to
// give its files to that user when it stops.
func checkOwners(c *cli.Context) error {
	if _, err := os.Stat(filepath.Join(c.String(flagData), "lock")); err == nil && c.Command.Name == "publish" {
		return nil // root may pass a change to a running publisher, and package publish refuses anything else
	}
	for _, flag := range []string{flagData, flagJournal, flagIntents, flagFilterDir} {
		if flag == flagData && c.String(flagPool) != "" {
			continue // an assigner with a pool file may share SIGNPOST_DATA with another daemon
		}
		if err := owner.Check(c.String(flag)); err != nil {
			return misused("--%s %s: %w", flag, text.Name(c.String(flag)), err)
		}
	}
	return nil
}

// preservingOwner makes a command that writes to a data directory safe to run as root. The directory is in --data or, if the command
// has no such flag, in its argument.
func preservingOwner(cmd *cli.Command) *cli.Command {
	action := cmd.Action
	cmd.Action = func(c *cli.Context) error {
		dir := c.String(flagData)
		if c.Value(flagData) == nil {
			dir = c.Args().First()
		}
		return owner.Preserve(dir, func() error { return action(c) })
	}
	return cmd
}
