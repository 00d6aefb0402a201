package settings

import (
	"regexp"

	"github.com/urfave/cli/v2"

	"github.com/signpost-index/signpost/internal/base/secretfile"
	"github.com/signpost-index/signpost/internal/base/userinput"
)

// pathPlaceholder matches the usage of a flag whose value is a path.
var pathPlaceholder = regexp.MustCompile("`(FILE|DIR|PATH)`")

// secretLengths has the flags whose file can contain a secret, and the length of the shortest value that is taken for one.
var secretLengths = map[string]int{
	"admin-token-file": secretfile.MinTokenLength,
	"relay-token-file": secretfile.MinTokenLength,
	"index-secret":     secretfile.IndexSecretBytes,
	"token-file":       minKeyLength,
	"identity":         minKeyLength,
	"tls-key":          minKeyLength,
	"tls-cert":         minKeyLength, // one PEM file can have both the certificate and its key
}

const minKeyLength = 32

// ExpandPaths expands a leading ~ in the value of every flag whose usage has the placeholder FILE, DIR or PATH. It refuses a secret
// that is given in place of its file, and a remote location.
func ExpandPaths(c *cli.Context) error {
	for _, f := range c.Command.Flags {
		if pathPlaceholder.MatchString(usageOf(f)) {
			if err := expandFlag(c, f); err != nil {
				return Misused("--%s: %w", f.Names()[0], err)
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
	// Role.Resolve has a more specific error for a join token.
	if length, ok := secretLengths[name]; ok && !joinToken.MatchString(c.String(name)) && secretfile.IsMisplaced(c.String(name), length) {
		return secretfile.ErrMisplaced
	}
	if err := userinput.CheckLocalPath(c.String(name)); err != nil && !joinToken.MatchString(c.String(name)) {
		return err
	}
	path, err := userinput.ExpandHome(c.String(name))
	if err != nil || path == c.String(name) {
		return err // skip c.Set, which would mark a default value as explicitly set
	}
	return c.Set(name, path)
}
