package settings

import (
	"fmt"
	"log/slog"
	"os"
	"regexp"

	"github.com/urfave/cli/v2"
)

// This file refuses values that were written for a shell, but that no shell has read. Docker's --env-file, Kubernetes and YAML pass
// them on as they are. Most flags would reject such a value anyway, but a path or a name would silently mean something else.

// shellSyntax is a notation that a shell would have removed or replaced.
type shellSyntax struct {
	pattern *regexp.Regexp
	problem string
}

var (
	quotes   = shellSyntax{regexp.MustCompile(`^\s*("|'.*'|[“„‘])`), "has quotes, which would be part of the value; remove them"}
	comment  = shellSyntax{regexp.MustCompile(`\s#`), "has a comment, which would be part of the value; move it to a line of its own"}
	padding  = shellSyntax{regexp.MustCompile(`^\s|\s$`), "starts or ends with a space or a carriage return; remove it"}
	variable = shellSyntax{
		regexp.MustCompile(`(^|/)\$[A-Za-z_]|\$[{(][A-Za-z_]\w*[:})]`), "has a variable that was not expanded; write out its value",
	}
)

// The notations that are mistakes in each source of values. The YAML parser handles quotes and comments.
var (
	fromCommandLine = []shellSyntax{quotes}
	fromEnvironment = []shellSyntax{quotes, comment, padding, variable}
	fromFile        = []shellSyntax{variable}
)

// freeText matches the usage of a flag that accepts any text.
var freeText = regexp.MustCompile("`(TEXT|CMD|PATH)`")

// checkLiteral returns an error if the value of a text flag has one of the notations. It accepts the path of an existing file or
// directory, which may have the data of a daemon.
func checkLiteral(f cli.Flag, value string, mistakes []shellSyntax) error {
	if _, isText := f.(*cli.StringFlag); !isText || freeText.MatchString(usageOf(f)) {
		return nil
	}
	for _, mistake := range mistakes {
		if !mistake.pattern.MatchString(value) {
			continue
		}
		if _, err := os.Lstat(value); err == nil {
			slog.Warn("a path looks mistyped, but is used because it exists", "flag", f.Names()[0], "path", value)
			return nil
		}
		if _, mayBeSecret := secretLengths[f.Names()[0]]; mayBeSecret {
			return fmt.Errorf("the value %s", mistake.problem)
		}
		return fmt.Errorf("%q %s", WithoutSecrets(value), mistake.problem)
	}
	return nil
}

// checkVariable applies checkLiteral to the environment variable of a flag, if it is set.
func checkVariable(f cli.Flag) error {
	name := envOf(f)
	if name == "" {
		return nil
	}
	if err := checkLiteral(f, os.Getenv(name), fromEnvironment); err != nil {
		return Misused("%s: %w", name, err)
	}
	return nil
}
