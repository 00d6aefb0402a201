package settings

import (
	"regexp"

	"github.com/urfave/cli/v2"

	"github.com/signpost-index/signpost/internal/userinput"
)

// pathPlaceholder matches the usage of a flag whose value is a path.
var pathPlaceholder = regexp.MustCompile("`(FILE|DIR|PATH)`")

// ExpandPaths expands a leading ~ in the value of every flag whose usage has the placeholder FILE, DIR or PATH.
func ExpandPaths(c *cli.Context) error {
	for _, f := range c.Command.Flags {
		if pathPlaceholder.MatchString(f.(cli.DocGenerationFlag).GetUsage()) {
			if err := expandFlag(c, f); err != nil {
				return Misused("--%s: %v", f.Names()[0], err)
			}
		}
	}
	return nil
}

func expandFlag(c *cli.Context, f cli.Flag) error {
	name := f.Names()[0]
	if _, isList := f.(*List); isList {
		paths := ListOf(c, name) // aliases the flag's slice, so it is updated in place
		for n, path := range paths {
			expanded, err := userinput.ExpandHome(path)
			if err != nil {
				return err
			}
			paths[n] = expanded
		}
		return nil
	}
	path, err := userinput.ExpandHome(c.String(name))
	if err != nil || path == c.String(name) {
		return err // skip c.Set, which would mark a default value as explicitly set
	}
	return c.Set(name, path)
}
