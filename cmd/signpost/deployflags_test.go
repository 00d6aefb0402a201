package main

import (
	"flag"
	"io"
	"testing"

	"github.com/urfave/cli/v2"
)

// parsedFlags parses a command line, and returns the values of the command's flags.
func parsedFlags(t *testing.T, args []string) map[string]string {
	t.Helper()
	cmd := newApp(io.Discard, io.Discard).Command(args[0])
	if cmd == nil {
		t.Fatalf("no command %q", args[0])
	}
	set := flag.NewFlagSet(args[0], flag.ContinueOnError)
	set.SetOutput(io.Discard)
	for _, f := range cmd.Flags {
		if err := f.Apply(set); err != nil {
			t.Fatal(err)
		}
	}
	if err := set.Parse(args[1:]); err != nil || set.NArg() > 0 {
		t.Errorf("%q: %v, left %q", args, err, set.Args())
	}
	values := make(map[string]string)
	set.VisitAll(func(f *flag.Flag) { values[f.Name] = f.Value.String() })
	return values
}

// commandVariables returns the names of a command's environment variables.
func commandVariables(role string) (names []string) {
	for _, f := range newApp(io.Discard, io.Discard).Command(role).Flags {
		if d, ok := f.(cli.DocGenerationFlag); ok {
			names = append(names, d.GetEnvVars()...)
		}
	}
	return names
}
