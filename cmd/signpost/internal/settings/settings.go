// Package settings resolves a command's settings from flags, environment variables and a YAML file, in that order of
// precedence, and records the source of each value. A Reloader rereads the file and applies the changes that do not
// need a restart.
package settings

import (
	"cmp"
	"flag"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/base/userinput"
)

// Role is a command that can read its settings from a file, such as indexer or frontend.
type Role struct {
	Name string
	Make func() *cli.Command
	// Terminal is true if the command may be run interactively. Such a command exits on SIGHUP, which is sent when the
	// terminal closes. However, if the command has a settings file, SIGHUP reloads that file instead.
	Terminal bool
	// Check validates the settings. It must not create, open or announce anything.
	Check func(*cli.Context) error
}

// Roles lists the commands for which a settings file may have a section.
type Roles []Role

// Names returns the names of all roles.
func (rs Roles) Names() []string {
	var names []string
	for _, r := range rs {
		names = append(names, r.Name)
	}
	return names
}

// Named returns the role with the given name, and whether it exists.
func (rs Roles) Named(name string) (Role, bool) {
	n := slices.IndexFunc(rs, func(r Role) bool { return r.Name == name })
	if n < 0 {
		return Role{}, false
	}
	return rs[n], true
}

// Flags returns the role's flags by name.
func (r Role) Flags() map[string]cli.Flag {
	flags := make(map[string]cli.Flag)
	for _, f := range r.Make().Flags {
		flags[f.Names()[0]] = f
	}
	return flags
}

// Settings holds the resolved values for a role, and the source of each.
type Settings struct {
	Role    Role
	Command *cli.Command
	Ctx     *cli.Context // holds the values
	File    *File        // nil if there is no settings file

	parent  *cli.Context      // the context of the command line; parent of Ctx
	args    []string          // flags and arguments, as given
	sources map[string]string // by flag: "flag", "env VARIABLE" or path:line; absent for a default

	copiedDefaults []string // see IsChosen
}

const sourceDefault = "default"

// Source returns the source of a flag's value: "flag", "env VARIABLE", path:line or "default".
func (s *Settings) Source(flag string) string { return cmp.Or(s.sources[flag], sourceDefault) }

// IsChosen reports whether the user has chosen the value of a flag. That is not the case for a default that was only copied from
// the output of signpost config show.
func (s *Settings) IsChosen(flag string) bool {
	return s.Ctx.IsSet(flag) && !slices.Contains(s.copiedDefaults, flag)
}

// Given returns the number of settings that were set explicitly.
func (s *Settings) Given() (n int) {
	for _, f := range s.Command.Flags {
		if _, set := s.sources[f.Names()[0]]; set {
			n++
		}
	}
	return n
}

// Resolve combines the command line, the environment and the settings file into the role's settings. args holds the
// arguments after the command's name. The file may be nil. The extra flags are accepted in addition to the role's own,
// for commands that inspect the role's settings.
func (r Role) Resolve(parent *cli.Context, args []string, file *File, extra ...cli.Flag) (*Settings, error) {
	cmd := r.Make()
	cmd.HelpName = parent.Command.HelpName
	s := &Settings{Role: r, parent: parent, Command: cmd, args: args, File: file, sources: make(map[string]string)}
	set := flag.NewFlagSet(r.Name, flag.ContinueOnError)
	set.SetOutput(parent.App.ErrWriter)
	set.Usage = func() {}
	for _, f := range slices.Concat(cmd.Flags, []cli.Flag{ConfigFlag(), JSONFlag()}, extra) {
		if set.Lookup(f.Names()[0]) != nil { // already defined; for example, signpost publish has its own --json
			continue
		}
		if err := f.Apply(set); err != nil {
			return nil, UsageError(parent, err, false)
		}
		if f.IsSet() {
			s.sources[f.Names()[0]] = "env " + envOf(f)
		}
	}
	if err := set.Parse(args); err != nil {
		return nil, UsageError(parent, err, false)
	}
	set.Visit(func(f *flag.Flag) { s.sources[f.Name] = "flag" })
	s.Ctx = cli.NewContext(parent.App, set, parent)
	s.Ctx.Command = cmd
	if err := s.applyFile(); err != nil {
		return s, err
	}
	if err := s.refuseJoinTokens(); err != nil {
		return s, s.Explain(err)
	}
	return s, s.Explain(ExpandPaths(s.Ctx))
}

// refuseJoinTokens returns an error if the value of a flag is a join token. It could otherwise end up in a log, a file name or a
// DNS query.
func (s *Settings) refuseJoinTokens() error {
	for _, f := range s.Command.Flags {
		if slices.ContainsFunc(s.Texts(f), joinToken.MatchString) {
			return Misused("--%s: the value is a join token; write the token to a file, and give the path of that file with --token-file",
				f.Names()[0])
		}
	}
	return nil
}

// joinToken matches a join token, or enough of one to be a secret.
var joinToken = regexp.MustCompile(`(?i)signpost-join-[a-z0-9]{24,}`)

// HideSecrets redacts the join tokens in a message, and the passwords and tokens in its URLs.
func HideSecrets(message string) string {
	message = joinToken.ReplaceAllString(message, hidden)
	return secretQuery.ReplaceAllString(userinput.HidePasswords(message), "${1}"+hidden)
}

// envOf returns the name of the environment variable that sets f, or "" if none does.
func envOf(f cli.Flag) string {
	for _, name := range f.(cli.DocGenerationFlag).GetEnvVars() {
		if _, found := os.LookupEnv(name); found {
			return name
		}
	}
	return ""
}

// applyFile applies each value from the settings file, unless a flag or environment variable overrides it. It warns if
// the file has sections only for other roles.
func (s *Settings) applyFile() error {
	if s.File == nil {
		return nil
	}
	if len(s.File.sections) > 0 && !s.File.Has(s.Role.Name) {
		fmt.Fprintf(s.Ctx.App.ErrWriter, "warning: %s has no section %s, so none of its settings apply\n",
			text.Name(s.File.path), s.Role.Name)
	}
	var problems problems
	for _, f := range s.Command.Flags {
		name := f.Names()[0]
		v, given := s.File.sections[s.Role.Name][name]
		if _, set := s.sources[name]; !given || set {
			continue
		}
		if v.shownAsDefault && slices.Equal(v.texts, s.Texts(f)) {
			s.copiedDefaults = append(s.copiedDefaults, name)
		}
		where := s.File.at(v.line)
		for _, text := range v.texts {
			if err := checkLiteral(f, text, fromFile); err != nil {
				problems.add(fmt.Errorf("%s: %s.%s: %w", where, s.Role.Name, name, err))
			} else if err := s.Ctx.Set(name, text); err != nil {
				problems.add(fmt.Errorf("%s: %s.%s %.80q: give %s", where, s.Role.Name, name, text, ValueKind(f)))
			}
		}
		s.sources[name] = where
	}
	return problems.err()
}

// Texts returns the value of f as text: one string per item for a List, and a single string otherwise.
func (s *Settings) Texts(f cli.Flag) []string {
	name := f.Names()[0]
	if _, list := f.(*List); list {
		return ListOf(s.Ctx, name)
	}
	return []string{fmt.Sprint(s.Ctx.Value(name))}
}

// Shown is like Texts, but redacts credentials in URLs. No other flag value can be secret: flags hold only the names of
// the files that contain secrets.
func (s *Settings) Shown(f cli.Flag) []string {
	var out []string
	for _, text := range s.Texts(f) {
		out = append(out, WithoutSecrets(text))
	}
	return out
}

const hidden = "(hidden)"

var (
	// userInfo matches the user information in a URL, including a percent-encoded URL nested in another.
	userInfo = regexp.MustCompile(`(?i)(://|%3A%2F%2F)[^/@\s?#]*?(@|%40)`)
	// bareUserInfo matches a user and password in front of a host without a scheme.
	bareUserInfo = regexp.MustCompile(`(^|[,=\s])[^/@\s?#:,=]*:[^/\s?#]*@`)
	secretQuery  = regexp.MustCompile(`(?i)([?&][^=&\s]*(?:token|secret|password|key|signature)[^=&\s]*=)[^&\s"]*`)
)

// WithoutSecrets redacts the credentials in the value of a setting.
func WithoutSecrets(text string) string {
	text = bareUserInfo.ReplaceAllString(text, "${1}"+hidden+"@")
	return HideSecrets(userInfo.ReplaceAllString(text, "${1}"+hidden+"${2}"))
}

// Explain adds a note to err for each flag that the error message mentions. The note names the environment variable or
// the line of the settings file that set the flag. Flags from the command line and defaults get no note.
func (s *Settings) Explain(err error) error {
	if err == nil {
		return nil
	}
	var notes []string
	for _, name := range namedFlag.FindAllStringSubmatch(err.Error(), -1) {
		from := s.sources[name[1]]
		if note := fmt.Sprintf("--%s is from %s", name[1], from); from != "" && from != "flag" && !slices.Contains(notes, note) {
			notes = append(notes, note)
		}
	}
	if len(notes) == 0 {
		return err
	}
	return fmt.Errorf("%w (%s)", err, strings.Join(notes, ", "))
}

var namedFlag = regexp.MustCompile(`--([a-z0-9]+(?:-[a-z0-9]+)*)`)

// Misused returns a usage error, which makes the process exit with code 2. The message should name the flag and the
// remedy.
func Misused(format string, args ...any) error { return cli.Exit(fmt.Errorf(format, args...), 2) }

// UsageError is the OnUsageError handler of all commands.
func UsageError(c *cli.Context, err error, _ bool) error {
	if _, name, unknown := strings.Cut(err.Error(), "not defined: -"); unknown {
		return Misused(
			"unknown flag --%s; did you mean %s? see %s --help",
			name, cmp.Or(cli.SuggestFlag(c.Command.Flags, name, false), "--help"), c.Command.HelpName)
	}
	return Misused("%v%s; see %s --help", err, remedy(c, err), c.Command.HelpName)
}

// remedy returns a hint about the expected type of value if err is a flag parse error, and "" otherwise.
func remedy(c *cli.Context, err error) string {
	name := badFlag.FindStringSubmatch(err.Error())
	if name == nil {
		return ""
	}
	for _, f := range c.Command.Flags {
		if f.Names()[0] == name[1] {
			return "; give " + ValueKind(f)
		}
	}
	return ""
}

// badFlag extracts the flag name from the parse error for a command-line or environment value.
var badFlag = regexp.MustCompile(`for (?:flag )?-{0,2}([a-z0-9-]+): `)
