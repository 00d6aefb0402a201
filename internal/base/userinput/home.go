package userinput

import (
	"fmt"
	"log/slog"
	"os"
	"os/user"
	"strings"
)

// ExpandHome replaces a leading ~ or ~NAME in a path with the user's home directory, as a shell does. This is needed
// because no shell expands it in configuration files, in most environment files, or in --flag=~/x. A name such as
// "~draft.txt", which matches no user and has no slash, is returned unchanged.
//
// If the unexpanded path exists, for example in a directory that is really named "~", ExpandHome logs a warning and
// returns that path with a "./" prefix. A daemon may have its data there, and expanding the path would make the daemon
// start with an empty directory.
func ExpandHome(path string) (string, error) {
	rest, found := strings.CutPrefix(path, "~")
	if !found {
		return path, nil
	}
	name, _, hasSlash := strings.Cut(rest, "/")
	home, err := homeOf(name)
	if err != nil && name != "" && !hasSlash {
		return path, nil
	}
	if _, statErr := os.Lstat(path); statErr == nil {
		slog.Warn("~ is not expanded to the home directory, because the working directory has an entry with that literal name; "+
			"move the entry, or start the path with ./", "path", path)
		return "./" + path, nil
	}
	if err != nil {
		return "", fmt.Errorf("cannot expand %s: %w; write the full path", path, err)
	}
	return home + rest[len(name):], nil
}

// homeOf returns the home directory of the named user, or of the current user if name is empty.
func homeOf(name string) (string, error) {
	lookup := user.Current // services often run without $HOME
	if name != "" {
		lookup = func() (*user.User, error) { return user.Lookup(name) }
	} else if home, err := os.UserHomeDir(); err == nil {
		return home, nil
	}
	u, err := lookup()
	if err != nil {
		return "", err
	}
	if u.HomeDir == "" {
		return "", fmt.Errorf("user %s has no home directory", u.Username)
	}
	return u.HomeDir, nil
}
