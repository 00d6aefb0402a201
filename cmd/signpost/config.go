package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"regexp"
	"slices"
	"strings"
	"syscall"

	"github.com/urfave/cli/v2"
	"go.yaml.in/yaml/v3"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/api/find/deny"
	"github.com/signpost-index/signpost/cmd/signpost/internal/screen"
	"github.com/signpost-index/signpost/cmd/signpost/internal/settings"
	"github.com/signpost-index/signpost/internal/base/text"
)

const (
	flagFormat = "format"
	formatYAML = "yaml"
	formatJSON = "json"
)

// configurableCommand returns the command with the given name, such as indexer or frontend. The command reads its
// settings from flags, the environment and a file. Its errors name the source of an invalid value.
func configurableCommand(name string) *cli.Command {
	r, _ := roles().Named(name)
	cmd := r.Make()
	cmd.Flags = append(cmd.Flags, settings.ConfigFlag())
	action := cmd.Action
	cmd.Action = func(c *cli.Context) error {
		hangups := make(chan os.Signal, 1)
		if !r.Terminal { // catch SIGHUP before loading the settings, so that no reload request is missed
			signal.Notify(hangups, syscall.SIGHUP)
		}
		defer signal.Stop(hangups) // deferred so that SIGHUP cannot kill the process during shutdown
		c.App.Metadata[metaHangups] = hangups
		s, err := loadSettings(c, r)
		if err != nil {
			return err
		}
		c.App.Metadata[metaSettings] = s
		noteStrayVariables(c.App)
		if name == "serve" {
			noteIgnoredVariables(c.App)
		}
		signal.Ignore(syscall.SIGPIPE) // unlike other commands, a daemon must survive a closed log pipe
		return s.Explain(action(s.Ctx))
	}
	return cmd
}

// loadSettings resolves the settings of the role r, such as indexer, from the current command's arguments, the
// environment and the settings file.
func loadSettings(c *cli.Context, r settings.Role, extra ...cli.Flag) (*settings.Settings, error) {
	file, err := namedFile(c)
	if err != nil {
		return nil, err
	}
	return r.Resolve(c, argsAfter(c), file, extra...)
}

// namedFile reads the file that --config names. It returns nil if the flag is not set.
func namedFile(c *cli.Context) (*settings.File, error) {
	if path := c.String(settings.FlagConfig); path != "" {
		return roles().ReadFile(path)
	}
	return nil, nil
}

// argsAfter returns the raw arguments that follow the name of the current command. It takes them from the parent
// context, whose first argument is that name.
func argsAfter(c *cli.Context) []string { return c.Lineage()[1].Args().Tail() }

func configCommand() *cli.Command {
	format := stringFlag(flagFormat, formatYAML, "output format: yaml, which --config reads, or json")
	return &cli.Command{
		Name:  "config",
		Usage: "check a daemon's settings, or show each value and its origin",
		Description: "For operators. Example:\n" +
			"  signpost config show indexer --data /var/lib/signpost-indexer\n" +
			"  signpost config check --config /etc/signpost.yaml\n\n" +
			"doc/manual/configuration.md describes the settings file, and explains the order of precedence\n" +
			"and which settings can change without a restart.",
		Subcommands: []*cli.Command{
			configRoles("check", "validate a daemon's settings without starting it", runConfigCheck),
			configRoles("show", "print each value that a daemon would use, and its origin", runConfigShow, format),
			configImportCommand(),
		},
	}
}

// configRoles returns a subcommand of signpost config. By default, the subcommand applies to every role (indexer,
// assigner and so on) in the settings file. If the user names a role, the subcommand applies only to that role, and
// also accepts the role's flags.
func configRoles(name, usage string, do func(*cli.Context, []*settings.Settings) error, extra ...cli.Flag) *cli.Command {
	cmd := &cli.Command{
		Name: name, Usage: usage, ArgsUsage: "[ROLE [FLAGS OF THE ROLE...]]",
		Description: "For operators. Example:\n" +
			"  signpost config " + name + " --config /etc/signpost.yaml\n" +
			"  signpost config " + name + " indexer --data /var/lib/signpost-indexer\n\n" +
			"Without ROLE, the command processes every section of the settings file.",
		Flags: append([]cli.Flag{settings.ConfigFlag()}, extra...),
		Action: func(c *cli.Context) error {
			if c.Args().Present() {
				return misused("unknown role %q; did you mean %q? Roles are %s", c.Args().First(),
					settings.Nearest(roles().Names(), c.Args().First()), strings.Join(roles().Names(), ", "))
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

// sectionSettings resolves the settings of each role that has a section in the settings file.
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
		return nil, misused("%s: name a role (%s), or a --%s FILE with a section for one", c.Command.HelpName,
			strings.Join(roles().Names(), ", "), settings.FlagConfig)
	}
	return all, nil
}

func runConfigCheck(c *cli.Context, all []*settings.Settings) error {
	noteStrayVariables(c.App)
	var good []checkedRole
	for _, s := range all {
		err := s.Role.Check(s.Ctx)
		if err == nil {
			err = checkStart(s.Ctx)
		}
		if err := s.Explain(err); err != nil {
			return fmt.Errorf("%s: %w", s.Role.Name, err)
		}
		for _, note := range doubtfulLimits(s.Ctx) {
			fmt.Fprintf(c.App.ErrWriter, "note: %s: %s\n", s.Role.Name, note)
		}
		good = append(good, checkedRole{s.Role.Name, s.Given(), len(s.Command.Flags)})
	}
	return show(c, good, func(screen.Layout) (text string) {
		for _, r := range good {
			text += fmt.Sprintf("%s: %d of %d settings are set; all are valid\n", r.Role, r.Given, r.Settings)
		}
		return text
	})
}

// checkedRole summarizes a role whose settings are valid.
type checkedRole struct {
	Role            string
	Given, Settings int // the number of explicitly set settings, and the total number of settings
}

// serviceLink matches the variables that Kubernetes sets for each Service in a namespace.
var serviceLink = regexp.MustCompile(`_(SERVICE_HOST|PORT)(_|$)`)

// noteStrayVariables prints a note for each environment variable that starts with SIGNPOST_ but matches no setting. Such
// variables are not errors, because they may belong to another program.
func noteStrayVariables(app *cli.App) {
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
	for _, v := range slices.Sorted(slices.Values(os.Environ())) {
		name, _, _ := strings.Cut(v, "=")
		canonical := strings.ToUpper(strings.ReplaceAll(name, "-", "_"))
		if strings.HasPrefix(canonical, settings.EnvPrefix) && !slices.Contains(known, name) && !serviceLink.MatchString(name) {
			fmt.Fprintf(app.ErrWriter, "note: the environment variable %s is not a setting; did you mean %s?\n",
				text.Name(name), settings.Nearest(known, canonical))
		}
	}
}

// noteIgnoredVariables prints a note for each environment variable of a feature that only separate daemons have. signpost serve refuses
// the flags of those features, but a variable may be meant for another daemon.
func noteIgnoredVariables(app *cli.App) {
	flags := slices.Concat(replacedInIndexer, replacedInAssigner, replacedInFrontend)
	slices.Sort(flags)
	for _, flag := range slices.Compact(flags) {
		isOwn := slices.ContainsFunc(app.Command("serve").Flags, func(f cli.Flag) bool { return f.Names()[0] == flag })
		if variable := settings.Env(flag)[0]; !isOwn && os.Getenv(variable) != "" {
			fmt.Fprintf(app.ErrWriter, "note: signpost serve ignores the environment variable %s, which is for separate daemons\n",
				variable)
		}
	}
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

// writeYAML writes a settings file with the effective values, and the source of each in a comment.
func writeYAML(w io.Writer, all []*settings.Settings) error {
	var out strings.Builder
	for _, s := range all {
		fmt.Fprintf(&out, "%s:\n", s.Role.Name)
		for _, f := range s.Command.Flags {
			name, texts, value := f.Names()[0], s.Shown(f), []byte(nil)
			switch f.(type) {
			case *settings.List:
				value, _ = json.Marshal(append([]string{}, texts...)) // JSON is valid YAML
			case *cli.StringFlag:
				value, _ = yaml.Marshal(texts[0]) // quotes the string if necessary
			default:
				value = []byte(texts[0])
			}
			fmt.Fprintf(&out, "  %s: %s # %s\n", name, bytes.TrimSpace(value), s.Source(name))
		}
	}
	_, err := io.WriteString(w, out.String())
	return err
}

// shownSetting is the JSON form of a setting. A list setting uses Values instead of Value.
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

// roles returns the commands that can be configured by a settings file.
func roles() settings.Roles {
	return settings.Roles{
		{Name: "indexer", Make: indexerCommand, Check: validator(indexerValues)},
		{Name: "assigner", Make: assignerCommand, Check: validator(assignerValues)},
		{Name: "frontend", Make: frontendCommand, Check: validator(frontendValues)},
		{Name: "serve", Make: serveCommand, Check: validator(serveValues)},
		{Name: "dev", Make: devCommand, Check: validator(devValues), Terminal: true},
		{Name: "publish", Make: publishCommand, Check: validator(publishValues), Terminal: true},
	}
}

// validator returns the function that validates the settings of a role such as indexer. That function calls parseFlags
// and checks the flags that roles share. It detects the errors that would prevent startup, except those that appear
// only when something is created or opened.
func validator[T any](parseFlags func(*cli.Context) (T, error)) func(*cli.Context) error {
	return func(c *cli.Context) error {
		_, err := parseFlags(c)
		for _, f := range c.Command.Flags {
			if err == nil {
				err = checkFlag(c, f.Names()[0])
			}
		}
		return err
	}
}

// discardLogger is a logger that discards everything, for use during validation.
var discardLogger = slog.New(slog.DiscardHandler)

// checkFlag validates a flag that several roles share.
func checkFlag(c *cli.Context, name string) (err error) {
	switch value := c.String(name); name {
	case flagLogLevel:
		_, _, err = newLogger(c)
	case flagListenP2P:
		_, err = gossipConfig(c, nil, discardLogger)
	case flagRelayToken:
		_, err = relayToken(c, discardLogger)
	case flagTLSCert:
		_, err = readTLS(c, discardLogger)
	case flagAdminToken:
		if c.String(flagListenAdmin) != "" {
			_, err = adminCallers(c, discardLogger)
		} else if value != "" { // a frontend has no admin port, and only presents the token
			_, err = admin.ReadTokenFile(value)
		}
	case flagIndexSecret:
		if _, missing := os.Stat(value); value != "" && !os.IsNotExist(missing) { // a missing file is created at startup
			_, err = loadSecret(value)
		}
	case flagDenylist:
		var list *deny.List
		list, err = openDenylist(c, discardLogger, nil)
		if list.Left() != "" {
			fmt.Fprintf(c.App.ErrWriter,
				"note: --%s %s: rules that an index cannot apply: %s; all other rules are in effect\n",
				name, text.Name(value), list.Left())
		}
	default:
		free := value == "" && c.Command.Name == "dev" // signpost dev picks a free port for an empty address
		if strings.HasPrefix(name, flagListen) && !free && (value != none || isRequiredListener(name)) {
			err = checkListen(c, name)
		}
	}
	return err
}
