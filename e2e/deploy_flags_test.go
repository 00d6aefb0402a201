package e2e

import (
	"regexp"
	"strings"
	"testing"

	"github.com/signpost-index/signpost/e2e/internal/harness"
)

// flagDefault matches a line of --help output, and captures the flag's name and default value.
var flagDefault = regexp.MustCompile(`(?m)^ +--([a-z0-9-]+) .*\(default: "?([^")]*)"?\)`)

// parsedFlags checks that the binary accepts the arguments of a container, and returns the values of the command's flags,
// including the defaults. Each argument after the command must have the form --name or --name=value.
func parsedFlags(t *testing.T, args []string) map[string]string {
	t.Helper()
	// With --help, the command parses its flags and does not start.
	harness.CommandOK(t, append([]string{args[0], "--help"}, args[1:]...)...)
	help := harness.CommandOK(t, "help", args[0]).Stdout
	flags := make(map[string]string)
	for _, match := range flagDefault.FindAllStringSubmatch(help, -1) {
		flags[match[1]] = match[2]
	}
	for _, arg := range args[1:] {
		flag, ok := strings.CutPrefix(arg, "--")
		if !ok {
			t.Errorf("%q: %s is not a flag", args, arg)
		}
		name, value, hasValue := strings.Cut(flag, "=")
		if !hasValue {
			value = "true"
		}
		flags[name] = value
	}
	return flags
}
