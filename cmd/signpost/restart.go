package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"syscall"

	"github.com/urfave/cli/v2"

	"github.com/signpost-index/signpost/indexer"
)

var errRestart = errors.New("the pool's settings have changed")

// restartKey is the context key of the context.CancelCauseFunc that begins the shutdown of a command.
type restartKey struct{}

// restartIfAsked replaces the process with a new one if the indexer must be opened again, or after requestRestart. That works without a
// supervisor.
func restartIfAsked(run cli.ActionFunc) cli.ActionFunc {
	return func(c *cli.Context) error {
		signals := c.Context
		ctx, stop := context.WithCancelCause(signals)
		defer stop(nil)
		c.Context = context.WithValue(ctx, restartKey{}, stop)
		err := run(c)
		isAsked := errors.Is(err, indexer.ErrReopen) || err == nil && context.Cause(ctx) == errRestart
		if !isAsked || signals.Err() != nil {
			return err
		}
		binary, execErr := os.Executable()
		if execErr == nil {
			execErr = syscall.Exec(binary, os.Args, os.Environ())
		}
		return fmt.Errorf("%w; start the indexer again, because it cannot restart: %w", cmp.Or(err, errRestart), execErr)
	}
}

// requestRestart makes a command that restartIfAsked runs shut down as it does on SIGTERM, and then start again.
func requestRestart(c *cli.Context) {
	c.Context.Value(restartKey{}).(context.CancelCauseFunc)(errRestart)
}
