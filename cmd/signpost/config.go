package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"

	"github.com/urfave/cli/v2"
	"go.yaml.in/yaml/v3"

	"github.com/signpost-index/signpost/api/find/deny"
	"github.com/signpost-index/signpost/cmd/signpost/internal/screen"
	"github.com/signpost-index/signpost/cmd/signpost/internal/settings"
)

const (
	flagFormat = "format"
	formatYAML = "yaml"
	formatJSON = "json"
)

// configurable is the command of a role, which takes its settings from flags,
// environment and a file. Its errors say where a wrong value is from.
func configurable(name string) *cli.Command {
	r, _ := roles().Named(name)
	cmd := r.Make()
	cmd.Flags = append(cmd.Flags, settings.ConfigFlag())
	action := cmd.Action
	cmd.Action = func(c *cli.Context) error {
		hangups := make(chan os.Signal, 1)
		if !r.Terminal { // before it reads the settings: what changes afterwards is read again
			signal.Notify(hangups, syscall.SIGHUP)
		}
		defer signal.Stop(hangups) // after all is closed: SIGHUP must not end the process before
		c.App.Metadata[metaHangups] = hangups
		s, err := loadSettings(c, r)
		if err != nil {
			return err
		}
		c.App.Metadata[metaSettings] = s
		signal.Ignore(syscall.SIGPIPE) // a daemon outlives the reader of its log; other commands end with it
		return s.Explain(action(s.Ctx))
	}
	return cmd
}

// loadSettings resolves the settings of a role for the command of c.
func loadSettings(c *cli.Context, r settings.Role, extra ...cli.Flag) (*settings.Settings, error) {
	file, err := namedFile(c)
	if err != nil {
		return nil, err
	}
	return r.Resolve(c, argsAfter(c), file, extra...)
}

// namedFile reads the file of --config; nil if there is none.
func namedFile(c *cli.Context) (*settings.File, error) {
	if path := c.String(settings.FlagConfig); path != "" {
		return roles().ReadFile(path)
	}
	return nil, nil
}

// argsAfter are the arguments after the name of the command of c: to the command
// above, name and all are arguments.
func argsAfter(c *cli.Context) []string { return c.Lineage()[1].Args().Tail() }

func configCommand() *cli.Command {
	format := stringFlag(flagFormat, formatYAML, "output format: yaml, which --config reads, or json")
	return &cli.Command{
		Name:  "config",
		Usage: "check a daemon's settings, or show each value and its origin",
		Description: "For operators. Example:\n" +
			"  signpost config show indexer --data /var/lib/signpost-indexer\n" +
			"  signpost config check --config /etc/signpost.yaml\n\n" +
			"doc/manual/configuration.md describes the settings file, and says which value wins and what\n" +
			"changes without a restart.",
		Subcommands: []*cli.Command{
			configRoles("check", "find settings that a daemon would refuse, without starting it", runConfigCheck),
			configRoles("show", "print each value that a daemon would use, and its origin", runConfigShow, format),
			configImportCommand(),
		},
	}
}

// configRoles is a command about all roles in the file, or about the one whose
// name follows; then it takes the flags of that role as well.
func configRoles(name, usage string, do func(*cli.Context, []*settings.Settings) error, extra ...cli.Flag) *cli.Command {
	cmd := &cli.Command{
		Name: name, Usage: usage, ArgsUsage: "[ROLE [FLAGS OF THE ROLE...]]",
		Description: "For operators. Example:\n" +
			"  signpost config " + name + " --config /etc/signpost.yaml\n" +
			"  signpost config " + name + " indexer --data /var/lib/signpost-indexer\n\n" +
			"Without ROLE the command takes each section of the settings file.",
		Flags: append([]cli.Flag{settings.ConfigFlag()}, extra...),
		Action: func(c *cli.Context) error {
			if c.Args().Present() {
				return misused("unknown role %q; did you mean %q? Roles are %s", c.Args().First(), settings.Nearest(roles().Names(), c.Args().First()), strings.Join(roles().Names(), ", "))
			}
			all, err := sectionSettings(c)
			if err != nil {
				return err
			}
			return do(c, all)
		},
	}
	for _, r := range roles() {
		cmd.Subcommands = append(cmd.Subcommands, &cli.Command{
			Name: r.Name, Usage: name + " the settings of signpost " + r.Name, ArgsUsage: r.Make().ArgsUsage,
			Description: "For operators. Example:\n  signpost config " + name + " " + r.Name + " --config /etc/signpost.yaml",
			Flags:       append(append(r.Make().Flags, settings.ConfigFlag()), extra...),
			Action: func(c *cli.Context) error {
				s, err := loadSettings(c, r, extra...)
				if err != nil {
					return err
				}
				return do(c, []*settings.Settings{s})
			},
		})
	}
	return cmd
}

// sectionSettings are those of the roles the file has a section for.
func sectionSettings(c *cli.Context) ([]*settings.Settings, error) {
	file, err := namedFile(c)
	if err != nil {
		return nil, err
	}
	var all []*settings.Settings
	for _, r := range roles() {
		if file == nil || !file.Has(r.Name) {
			continue
		}
		s, err := r.Resolve(c, nil, file)
		if err != nil {
			return nil, err
		}
		all = append(all, s)
	}
	if len(all) == 0 {
		return nil, misused("%s: name a role (%s), or a --%s FILE with a section for one", c.Command.HelpName, strings.Join(roles().Names(), ", "), settings.FlagConfig)
	}
	return all, nil
}

func runConfigCheck(c *cli.Context, all []*settings.Settings) error {
	for _, note := range strayVariables(c.App) {
		fmt.Fprintln(c.App.ErrWriter, note)
	}
	var good []checkedRole
	for _, s := range all {
		if err := s.Explain(s.Role.Check(s.Ctx)); err != nil {
			return fmt.Errorf("%s: %w", s.Role.Name, err)
		}
		good = append(good, checkedRole{s.Role.Name, s.Given(), len(s.Command.Flags)})
	}
	return show(c, good, func(screen.Layout) (text string) {
		for _, r := range good {
			text += fmt.Sprintf("%s: %d of %d settings are given; all are good\n", r.Role, r.Given, r.Settings)
		}
		return text
	})
}

// checkedRole is a role whose settings are good.
type checkedRole struct {
	Role            string
	Given, Settings int // how many differ from the defaults, and how many there are
}

// strayVariables says which variables look like settings and are none. They are
// not refused: they may be another program's.
func strayVariables(app *cli.App) (notes []string) {
	var known []string
	var walk func([]*cli.Command)
	walk = func(commands []*cli.Command) {
		for _, cmd := range commands {
			for _, f := range cmd.Flags {
				known = append(known, f.(cli.DocGenerationFlag).GetEnvVars()...)
			}
			walk(cmd.Subcommands)
		}
	}
	walk(app.Commands)
	for _, v := range os.Environ() {
		name, _, _ := strings.Cut(v, "=")
		if strings.HasPrefix(name, settings.EnvPrefix) && !slices.Contains(known, name) {
			notes = append(notes, fmt.Sprintf("note: %s in the environment is no setting; did you mean %s?", name, settings.Nearest(known, name)))
		}
	}
	slices.Sort(notes)
	return notes
}

func runConfigShow(c *cli.Context, all []*settings.Settings) error {
	switch format := c.String(flagFormat); {
	case format == formatJSON, c.Bool(flagJSON):
		return writeJSON(screen.Verbatim(c.App.Writer), all)
	case format == formatYAML:
		return writeYAML(screen.Verbatim(c.App.Writer), all)
	default:
		return misused("--%s %q: use %s or %s", flagFormat, format, formatYAML, formatJSON)
	}
}

// writeYAML writes a file that gives the same values, with where they are from
// as comments.
func writeYAML(w io.Writer, all []*settings.Settings) error {
	var out strings.Builder
	for _, s := range all {
		fmt.Fprintf(&out, "%s:\n", s.Role.Name)
		for _, f := range s.Command.Flags {
			name, texts, value := f.Names()[0], s.Shown(f), []byte(nil)
			switch f.(type) {
			case *settings.List:
				value, _ = json.Marshal(append([]string{}, texts...)) // which is YAML, too
			case *cli.StringFlag:
				value, _ = yaml.Marshal(texts[0]) // in quotes where it would be something else
			default:
				value = []byte(texts[0])
			}
			fmt.Fprintf(&out, "  %s: %s # %s\n", name, bytes.TrimSpace(value), s.Source(name))
		}
	}
	_, err := io.WriteString(w, out.String())
	return err
}

// shownSetting is a setting in JSON; lists have Values.
type shownSetting struct {
	Role   string
	Name   string
	Value  string
	Values []string `json:",omitempty"`
	From   string
}

func writeJSON(w io.Writer, all []*settings.Settings) error {
	var out []shownSetting
	for _, s := range all {
		for _, f := range s.Command.Flags {
			name := f.Names()[0]
			one := shownSetting{Role: s.Role.Name, Name: name, From: s.Source(name)}
			texts := s.Shown(f)
			if _, list := f.(*settings.List); list {
				one.Values = texts
			} else {
				one.Value = texts[0]
			}
			out = append(out, one)
		}
	}
	return json.NewEncoder(w).Encode(out)
}

// roles are the commands whose settings may stand in a file.
func roles() settings.Roles {
	return settings.Roles{
		{Name: "indexer", Make: indexerCommand, Check: checked(indexerValues)},
		{Name: "assigner", Make: assignerCommand, Check: checked(assignerValues)},
		{Name: "frontend", Make: frontendCommand, Check: checked(frontendValues)},
		{Name: "dev", Make: devCommand, Check: checked(devValues), Terminal: true},
		{Name: "publish", Make: publishCommand, Check: checked(publishValues), Terminal: true},
	}
}

// checked is the check of a role's settings: it finds what the role's start would refuse, but for
// what can only be known by making or opening something. values reads the role's own flags.
func checked[T any](values func(*cli.Context) (T, error)) func(*cli.Context) error {
	return func(c *cli.Context) error {
		_, err := values(c)
		for _, f := range c.Command.Flags {
			if err == nil {
				err = checkFlag(c, f.Names()[0])
			}
		}
		return err
	}
}

// quiet logs nothing: a check opens nothing that would.
var quiet = slog.New(slog.DiscardHandler)

// checkFlag is about flags that several roles have.
func checkFlag(c *cli.Context, name string) (err error) {
	switch value := c.String(name); name {
	case flagLogLevel:
		_, _, err = newLogger(c)
	case flagListenP2P:
		_, err = gossipConfig(c, nil, quiet)
	case flagRelayToken:
		_, err = relayToken(c, quiet)
	case flagTLSCert:
		_, err = readTLS(c, quiet)
	case flagAdminToken:
		_, err = adminCallers(c, quiet)
	case flagIndexSecret:
		if _, missing := os.Stat(value); value != "" && !os.IsNotExist(missing) { // else it is made
			_, err = loadSecret(value)
		}
	case flagDenylist:
		var list *deny.List
		if list, err = openDenylist(c, quiet, nil); list.Left() != "" {
			fmt.Fprintf(c.App.ErrWriter, "note: --%s %s: rules that an index cannot apply: %s; all others are in force\n", name, value, list.Left())
		}
	default:
		free := value == "" && c.Command.Name == "dev" // which then chooses a port
		if strings.HasPrefix(name, flagListen) && !free && (value != none || needed(name)) {
			err = checkListen(c, name)
		}
	}
	return err
}
