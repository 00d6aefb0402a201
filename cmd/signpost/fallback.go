package main

import (
	"github.com/urfave/cli/v2"

	"github.com/signpost-index/signpost/cmd/signpost/internal/settings"
	"github.com/signpost-index/signpost/internal/features/fallback"
)

const (
	flagFallback      = "fallback"
	flagFallbackRate  = "fallback-rate"
	flagFallbackMerge = "fallback-merge"
)

func fallbackFlags() []cli.Flag {
	return []cli.Flag{
		stringFlag(flagFallback, "", "base `URL` of another IPNI index to ask when a lookup has no result here; "+
			"this reveals such lookups to that index; none turns it off (doc/manual/fallback.md)"),
		boolFlag(flagFallbackMerge, "also ask the index in --fallback when a lookup has results here, and add its providers; "+
			"this reveals all lookups to that index"),
		&cli.IntFlag{Name: flagFallbackRate, Value: fallback.DefaultRate, EnvVars: settings.Env(flagFallbackRate),
			Usage: "send at most `COUNT` requests per second from this machine to the index in --fallback"},
	}
}

// fallbackConfig parses and validates the flags of fallbackFlags.
func fallbackConfig(c *cli.Context) (baseURL string, rate int, err error) {
	baseURL, rate = c.String(flagFallback), c.Int(flagFallbackRate)
	if baseURL == none {
		baseURL = ""
	}
	isPooled := c.Command.Name == "serve" || len(settings.ListOf(c, flagJoin)) > 0 // another machine may have the URL
	if c.Bool(flagFallbackMerge) && c.String(flagFallback) == "" && !isPooled {
		return "", 0, misused("--%s requires --%s URL", flagFallbackMerge, flagFallback)
	}
	if rate < 1 {
		return "", 0, misused("--%s %d: give 1 or more requests per second", flagFallbackRate, rate)
	}
	if err := fallback.Validate(baseURL, rate); err != nil {
		return "", 0, misused("--%s: %w", flagFallback, err)
	}
	return baseURL, rate, nil
}
