package main

import (
	"errors"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/signpost-index/signpost/api"
)

const (
	flagHitMaxAge  = "hit-max-age"
	flagMissMaxAge = "miss-max-age"

	// maxCacheLifetime is the longest lifetime accepted. A cached response cannot be recalled, so a removal or a new
	// denylist entry can take that long to reach clients.
	maxCacheLifetime = 24 * time.Hour
)

func hitMaxAgeFlag() cli.Flag {
	return durationFlag(flagHitMaxAge, api.DefaultHitLifetime,
		"`DURATION` for which CDNs and browsers may cache a complete answer with results; 0 to forbid caching")
}

func missMaxAgeFlag() cli.Flag {
	return durationFlag(flagMissMaxAge, api.DefaultMissLifetime,
		"`DURATION` for which CDNs and browsers may cache a \"not found\" answer; 0 to forbid caching")
}

// cachePolicy validates --hit-max-age and --miss-max-age and returns the policy that they describe.
func cachePolicy(c *cli.Context) (*api.CachePolicy, error) {
	var errs []error
	for _, name := range []string{flagHitMaxAge, flagMissMaxAge} {
		d := c.Duration(name)
		if d < 0 || d > maxCacheLifetime || d%time.Second != 0 {
			errs = append(errs, misused("--%s %s: give a whole number of seconds, from 0 to 24h", name, d))
		}
	}
	policy := new(api.CachePolicy)
	changeCachePolicy(policy)(c)
	return policy, errors.Join(errs...)
}

// changeCachePolicy returns a function that applies the current flag values to policy.
func changeCachePolicy(policy *api.CachePolicy) func(*cli.Context) {
	return func(c *cli.Context) {
		policy.Set(c.Duration(flagHitMaxAge), c.Duration(flagMissMaxAge))
	}
}
