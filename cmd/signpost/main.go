// Command signpost runs and queries a content index for the decentralised web.
//
// The daemons are the subcommands "indexer", "assigner" and "frontend". The subcommand "serve" runs all three on one machine of a
// pool, and "dev" runs a whole pool in one process. The subcommands "publish", "announce", "find" and "status" are command-line
// tools built on the same packages.
//
// This package implements the interface of the process: flags and their environment variables, signals, exit codes, the
// line that a daemon prints when it is ready, and the identity key file. Files are named after the subcommands that
// they implement. The larger commands only parse their flags here, and call a package below internal.
//
// The exit code is 0 for success, 1 for failure and 2 for a usage error. The commands check, compare and health define
// their own exit codes in their help texts.
package main

import (
	"context"
	"embed"
	"fmt"
	"io"
	"math"
	"os"
	"os/signal"
	"regexp"
	"runtime/debug"
	"slices"
	"strings"
	"syscall"

	"github.com/urfave/cli/v2"

	"github.com/signpost-index/signpost/cmd/signpost/internal/failure"
	"github.com/signpost-index/signpost/cmd/signpost/internal/screen"
	"github.com/signpost-index/signpost/cmd/signpost/internal/settings"
	"github.com/signpost-index/signpost/internal/base/advice"
)

const (
	exitFailed  = failure.DefaultCode
	exitMisused = 2
)

func main() {
	cli.HelpPrinter = screen.Help
	if info, ok := debug.ReadBuildInfo(); ok && version == unstamped {
		version = displayVersion(info.Main.Version)
	}
	os.Exit(run(os.Args, os.Stdout, os.Stderr))
}

// run implements main with injectable arguments and outputs. It returns the exit code.
func run(args []string, stdout, stderr io.Writer) int {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, os.Interrupt)
	defer stop()
	settings.UnsetEmptyVariables()
	stdout, stderr = screen.Open(stdout), screen.Open(stderr)
	app := newApp(stdout, stderr)
	if args[len(args)-1] == "--generate-bash-completion" {
		// Remove "--", because it would make package cli run the command instead of completing it.
		args = slices.DeleteFunc(slices.Clone(args), func(a string) bool { return a == "--" })
	} else {
		if err := checkPublishArgs(app, args); err != nil {
			return failure.Report(err, advice.Setup{}, stderr)
		}
		args = flagsFirst(app, args)
	}
	err := explainAbbreviation(app.RunContext(ctx, args), args)
	return failure.Report(err, setupOf(app), stderr)
}

func newApp(stdout, stderr io.Writer) *cli.App {
	cli.VersionPrinter = func(c *cli.Context) { fmt.Fprintf(c.App.Writer, "signpost %s\n", c.App.Version) }
	return groupHelp(&cli.App{
		Name:                 "signpost",
		Usage:                "a content index for IPFS and Filecoin: it finds the providers of a CID",
		Version:              version,
		Writer:               stdout,
		ErrWriter:            stderr,
		EnableBashCompletion: true,
		ExitErrHandler:       func(*cli.Context, error) {}, // the function run handles errors
		OnUsageError:         settings.UsageError,
		Description: "Start here:\n" +
			"  signpost dev --demo .\n\n" +
			"This runs a complete pool, publishes the current directory into it and finds it again. The\n" +
			"manual begins with doc/manual/quickstart.md.",
		Commands: withSharedBehavior(
			configurableCommand("serve"), configurableCommand("dev"), configurableCommand("indexer"), configurableCommand("assigner"),
			configurableCommand("frontend"), configurableCommand("publish"),
			findCommand(), announceCommand(), statusCommand(), compareCommand(), adCommand(), storeCommand(),
			policyCommand(), poolCommand(),
			snapshotCommand(), preservingOwner(restoreCommand()), preservingOwner(importCommand()), preservingOwner(checkCommand()),
			healthCommand(), freezeCommand(), unfreezeCommand(), configCommand(), completionCommand(), versionCommand(),
		),
		Action: func(c *cli.Context) error {
			if err := noArgs(c); err != nil {
				return err
			}
			return cli.ShowAppHelp(c)
		},
	})
}

// noArgs returns a usage error if there are any arguments.
func noArgs(c *cli.Context) error {
	if !c.Args().Present() {
		return nil
	}
	var below []string
	for _, s := range c.Command.Subcommands {
		below = append(below, s.Name)
	}
	if len(below) > 1 { // a single subcommand does not count, because package cli adds "help" to every command
		above := strings.TrimPrefix(c.Command.HelpName+" ", "signpost ")
		return misused(
			"unknown command %q; did you mean %s%s? %s --help lists all commands",
			above+c.Args().First(), above, settings.Nearest(below, c.Args().First()), c.Command.HelpName)
	}
	return misused("%s takes no arguments, got %q; see signpost %s --help", c.Command.Name, c.Args().First(), c.Command.Name)
}

// withSharedBehavior adds the behavior that all commands share: --json, usage errors, a check of the argument count,
// expansion of ~ in paths, and TLS flags for commands that call a server. A command without an action lists its
// subcommands.
func withSharedBehavior(commands ...*cli.Command) []*cli.Command {
	for _, cmd := range commands {
		withSharedBehavior(cmd.Subcommands...)
		cmd.OnUsageError = settings.UsageError
		// Flag.Names is slow, and this runs for all commands at every start, so it is called only once for each flag.
		has := make(map[string]bool)
		for _, f := range cmd.Flags {
			has[f.Names()[0]] = true
		}
		asks := (has[flagAdmin] || has[flagFind] || has[flagTo] || has[flagSample]) && !has[flagTLSCert]
		if asks {
			cmd.Flags = append(cmd.Flags, tlsFlags("client certificate")...)
		}
		asksMember := has[flagAdmin] && !has[flagData]
		if asksMember {
			cmd.Flags = append(cmd.Flags, memberFlag())
		}
		action := cmd.Action
		if action == nil {
			action = cli.ShowSubcommandHelp
		} else if !has[flagJSON] && cmd.Name != "completion" {
			cmd.Flags = append(cmd.Flags, settings.JSONFlag())
		}
		cmd.BashComplete = func(c *cli.Context) {
			// Offer completions only after a flag, or if the command has subcommands. Package cli adds help to every
			// command, so one subcommand does not count.
			if strings.HasPrefix(os.Args[len(os.Args)-2], "-") || len(cmd.Subcommands) > 1 {
				cli.DefaultCompleteWithFlags(cmd)(c)
			}
		}
		cmd.Action = func(c *cli.Context) error {
			if err := checkArgs(c); err != nil {
				return err
			}
			if err := settings.CheckGiven(c, argsAfter(c)); err != nil {
				return err
			}
			if err := settings.ExpandPaths(c); err != nil {
				return err
			}
			if asks {
				if _, err := openTLS(c, nil); err != nil {
					return err
				}
			}
			if asksMember {
				chosen := c.IsSet(flagAdmin)
				if err := findLocalIndex(c); err != nil {
					return err
				}
				if err := useMember(c); err != nil {
					return err
				}
				c.App.Metadata[metaSetup] = clientSetup(c, chosen)
			}
			if asksMember || cmd.Name == "find" || cmd.Name == "announce" { // their --data names a member too
				return suggestData(c, action(c))
			}
			return action(c)
		}
	}
	return commands
}

// checkArgs checks the number of arguments against the command's ArgsUsage, which has one word per argument. The first
// "[" starts the optional arguments. If ArgsUsage contains "..." or is "LINE", there is no maximum.
func checkArgs(c *cli.Context) error {
	usage := c.Command.ArgsUsage
	if usage == "" {
		return noArgs(c)
	}
	required, _, _ := strings.Cut(usage, "[")
	least, most := len(strings.Fields(required)), len(strings.Fields(usage))
	if strings.Contains(usage, "...") || usage == "LINE" {
		most = math.MaxInt
	}
	if n := c.NArg(); n < least || n > most {
		return misused("%s takes %s, got %d arguments; see %s --help", c.Command.HelpName, usage, n, c.Command.HelpName)
	}
	return nil
}

// flagsFirst reorders args into command names, flags and positional arguments, because the flag parser stops at the
// first positional argument. This makes `publish DIR --wait` equivalent to `publish --wait DIR`. Everything after `--`
// is positional.
func flagsFirst(app *cli.App, args []string) []string {
	if len(args) < 2 || app.Command(args[1]) == nil {
		return args
	}
	cmd := &cli.Command{Subcommands: app.Commands}
	takesValue := func(arg string) bool {
		return slices.ContainsFunc(cmd.Flags, func(f cli.Flag) bool {
			_, isBool := f.(*cli.BoolFlag)
			return !isBool && slices.Contains(f.Names(), strings.TrimLeft(arg, "-"))
		})
	}
	var names, flags, others []string
	rest := args[1:]
	for len(rest) > 0 && rest[0] != "--" {
		n, below := 1, cmd.Command(rest[0])
		switch {
		case len(rest[0]) > 1 && rest[0][0] == '-':
			if takesValue(rest[0]) {
				n = min(2, len(rest))
			}
			flags = append(flags, rest[:n]...)
		case below != nil && len(others) == 0:
			cmd, names = below, append(names, rest[0])
		default:
			others = append(others, rest[0])
		}
		rest = rest[n:]
	}
	if len(rest) > 0 { // put "--" before all positional arguments, or the parser would treat it as one of them
		flags, rest = append(flags, "--"), rest[1:]
	}
	return slices.Concat(args[:1], names, flags, others, rest)
}

// completions holds the shell completion scripts. They call this program to get the possible completions.
//
//go:embed completion
var completions embed.FS

func completionCommand() *cli.Command {
	return &cli.Command{
		Name: "completion", Usage: "print a shell completion script", ArgsUsage: "bash|zsh|fish",
		Description: "Example:\n" +
			"  source <(signpost completion bash)\n\n" +
			"Add that line to ~/.bashrc. For zsh, replace bash with zsh and add it to ~/.zshrc, after\n" +
			"compinit. For fish:\n" +
			"signpost completion fish > ~/.config/fish/completions/signpost.fish",
		Action: func(c *cli.Context) error {
			script, err := completions.ReadFile("completion/signpost." + c.Args().First())
			if err != nil {
				return misused("%q: give bash, zsh or fish", c.Args().First())
			}
			_, err = screen.Verbatim(c.App.Writer).Write(script)
			return err
		},
	}
}

// version is set by the linker, with -X main.version=v1.2.3. Otherwise the function main derives it from the Go module
// version.
var version = unstamped

const unstamped = "dev"

// pseudoVersion matches the part of a Go pseudo-version that precedes the commit hash.
var pseudoVersion = regexp.MustCompile(`^v.*[-.]\d{14}-`)

// displayVersion converts a Go module version to the form that the Makefile uses: a tag or a commit hash.
func displayVersion(module string) string {
	if module == "" || module == "(devel)" {
		return unstamped
	}
	return strings.Replace(pseudoVersion.ReplaceAllString(module, ""), "+dirty", "-dirty", 1)
}

func versionCommand() *cli.Command {
	return &cli.Command{
		Name: "version", Usage: "print the version",
		Description: "For bug reports. Example:\n  signpost version",
		Action: func(c *cli.Context) error {
			return show(c, struct{ Version string }{c.App.Version},
				func(screen.Layout) string { return "signpost " + c.App.Version + "\n" })
		},
	}
}
