package settings

import (
	"flag"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"
)

// objectPlaceholder matches the usage of a flag whose value names an object, as opposed to a quantity, a mode or a listen address.
var objectPlaceholder = regexp.MustCompile("`(FILE|DIR|PATH|URL|PEERID|ID|CID|NAMES)`")

// CheckGiven returns an error if the parser would drop or misread a value on the command line or in the environment. args holds the
// arguments after the command's name, which the parser has accepted.
func CheckGiven(c *cli.Context, args []string) error {
	given := valuesIn(args, c.Command.Flags)
	for _, f := range c.Command.Flags {
		name := f.Names()[0]
		values := given[name]
		if len(values) == 0 {
			if err := checkVariable(f); err != nil {
				return err
			}
			continue
		}
		for _, value := range values {
			if isFlagOf(c.Command, value) {
				return Misused("--%s needs a value, but %s follows it", name, strings.SplitN(value, "=", 2)[0])
			}
			if err := checkLiteral(f, value, fromCommandLine); err != nil {
				return Misused("--%s: %w", name, err)
			}
		}
		if err := checkRepetition(c.App.ErrWriter, f, values); err != nil {
			return err
		}
	}
	return nil
}

// valuesIn returns all values that args gives to each of the flags, by the flag's first name.
func valuesIn(args []string, flags []cli.Flag) map[string][]string {
	values := make(map[string][]string)
	set := flag.NewFlagSet("", flag.ContinueOnError)
	set.SetOutput(io.Discard)
	for _, f := range flags {
		names := f.Names()
		define := set.Func
		if _, isBool := f.(*cli.BoolFlag); isBool {
			define = set.BoolFunc
		}
		for _, name := range names {
			define(name, "", func(value string) error {
				values[names[0]] = append(values[names[0]], value)
				return nil
			})
		}
	}
	_ = set.Parse(args) // package cli has already reported any error
	return values
}

// isFlagOf reports whether a value is one of the command's flags. That happens if an empty shell variable precedes it.
func isFlagOf(cmd *cli.Command, value string) bool {
	name, hasDashes := strings.CutPrefix(value, "--")
	name, _, _ = strings.Cut(name, "=")
	return hasDashes && slices.ContainsFunc(cmd.Flags, func(f cli.Flag) bool { return slices.Contains(f.Names(), name) })
}

// checkRepetition handles a flag that takes one value, but was given different ones. Whoever names two objects expects both to be
// used, so that is an error. Any other flag is repeated to override the value in a script or a chart, which only gets a note.
func checkRepetition(notes io.Writer, f cli.Flag, values []string) error {
	last := values[len(values)-1]
	_, isList := f.(*List)
	if isList || !slices.ContainsFunc(values, func(value string) bool { return value != last }) {
		return nil
	}
	name := f.Names()[0]
	if objectPlaceholder.MatchString(usageOf(f)) {
		return Misused("--%s is given %d times, but only one value can take effect; give it once", name, len(values))
	}
	fmt.Fprintf(notes, "note: --%s is given %d times; the last value, %q, takes effect\n", name, len(values), WithoutSecrets(last))
	return nil
}

func usageOf(f cli.Flag) string { return f.(cli.DocGenerationFlag).GetUsage() }
