package main

import (
	"cmp"

	"github.com/urfave/cli/v2"

	"github.com/signpost-index/signpost/cmd/signpost/internal/screen"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/base/userinput"
	"github.com/signpost-index/signpost/internal/serve/membership"
)

func newTokenCommand() *cli.Command {
	return &cli.Command{
		Name: "new-token", Usage: "create the join token for a new pool of signpost serve", ArgsUsage: "FILE",
		Description: forPool + "new-token join-token\n\n" +
			"Copy the file to every machine, and start them all with the same --join and --token-file. Keep it\n" +
			"secret, because it gives full control of the pool.",
		Action: func(c *cli.Context) error {
			path, err := userinput.ExpandHome(c.Args().First())
			if err = cmp.Or(err, userinput.CheckLocalPath(path)); err != nil {
				return misused("FILE: %w", err)
			}
			if err := membership.CreateToken(path); err != nil {
				return err
			}
			return show(c, struct{ File string }{path}, func(screen.Layout) string {
				return "the token is in " + text.Name(path) + "; copy that file to the --" + flagTokenFile + " of every machine\n"
			})
		},
	}
}
