// Package settings gives a command its values from flags, environment variables and a YAML file,
// in this order, and knows where each value is from. When the file changes, a Reloader puts the
// new values in force that a running process can take.
package settings

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"
)

// Role is a command whose settings may stand in a file.
type Role struct {
	Name string
	Make func() *cli.Command
	// Terminal: people may run it by hand. It then ends with its terminal, by SIGHUP, unless it
	// has a file to read again.
	Terminal bool
	// Check finds what is wrong with the values without making, opening or announcing
	// anything.
	Check func(*cli.Context) error
}

// Roles are all roles that a file may have a section for.
type Roles []Role

// Names are those of all roles.
func (rs Roles) Names() []string {
	var names []string
	for _, r := range rs {
		names = append(names, r.Name)
	}
	return names
}

// Named returns the role with a name.
func (rs Roles) Named(name string) (Role, bool) {
	n := slices.IndexFunc(rs, func(r Role) bool { return r.Name == name })
	if n < 0 {
		return Role{}, false
	}
	return rs[n], true
}

// Flags are the role's flags by name.
func (r Role) Flags() map[string]cli.Flag {
	flags := make(map[string]cli.Flag)
	for _, f := range r.Make().Flags {
		flags[f.Names()[0]] = f
	}
	return flags
}

// Settings are the values in force for a role, and where each is from.
type Settings struct {
	Role    Role
	Command *cli.Command
	Ctx     *cli.Context // has the values
	File    *File        // nil: there is none

	parent  *cli.Context      // of Ctx: that of the command line
	args    []string          // flags and arguments, as given
	sources map[string]string // "flag", "env VARIABLE" or path:line; not there: the default
}

// Source is where the value of a flag is from.
func (s *Settings) Source(flag string) string { return cmp.Or(s.sources[flag], "default") }

// Given is how many values are not defaults.
func (s *Settings) Given() (n int) {
	for _, f := range s.Command.Flags {
		if _, set := s.sources[f.Names()[0]]; set {
			n++
		}
	}
	return n
}

// Resolve takes args, which are those after the command's name, the environment
// and the file together. extra are flags of a command about the role.
func (r Role) Resolve(parent *cli.Context, args []string, file *File, extra ...cli.Flag) (*Settings, error) {
	cmd := r.Make()
	cmd.HelpName = parent.Command.HelpName
	s := &Settings{Role: r, parent: parent, Command: cmd, args: args, File: file, sources: make(map[string]string)}
	set := flag.NewFlagSet(r.Name, flag.ContinueOnError)
	set.SetOutput(parent.App.ErrWriter)
	set.Usage = func() {}
	for _, f := range slices.Concat(cmd.Flags, []cli.Flag{ConfigFlag(), JSONFlag()}, extra) {
		if set.Lookup(f.Names()[0]) != nil { // publish has its own --json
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
	if err := s.takeFile(); err != nil {
		return s, err
	}
	return s, s.Explain(ExpandPaths(s.Ctx))
}

// envOf is the variable that has set a flag.
func envOf(f cli.Flag) string {
	for _, name := range f.(cli.DocGenerationFlag).GetEnvVars() {
		if _, found := os.LookupEnv(name); found {
			return name
		}
	}
	return ""
}

// takeFile applies the values in the file that no flag or environment variable overrides. It warns if the file has sections only for
// other roles.
func (s *Settings) takeFile() error {
	if s.File == nil {
		return nil
	}
	if len(s.File.sections) > 0 && !s.File.Has(s.Role.Name) {
		fmt.Fprintf(s.Ctx.App.ErrWriter, "warning: %s has no section %s, so none of its settings apply\n", s.File.path, s.Role.Name)
	}
	var errs []error
	for _, f := range s.Command.Flags {
		name := f.Names()[0]
		v, given := s.File.sections[s.Role.Name][name]
		if _, set := s.sources[name]; !given || set {
			continue
		}
		where := s.File.at(v.line)
		for _, text := range v.texts {
			if err := s.Ctx.Set(name, text); err != nil {
				errs = append(errs, fmt.Errorf("%s: %s.%s %q: give %s", where, s.Role.Name, name, text, ValueKind(f)))
			}
		}
		s.sources[name] = where
	}
	if len(errs) > 0 {
		return Misused("%v", errors.Join(errs...))
	}
	return nil
}

// Texts is the value of a flag as text; a list has any number of them.
func (s *Settings) Texts(f cli.Flag) []string {
	name := f.Names()[0]
	if _, list := f.(*List); list {
		return ListOf(s.Ctx, name)
	}
	return []string{fmt.Sprint(s.Ctx.Value(name))}
}

// Shown is Texts without what is secret in URLs. All other secrets are in files, which flags name.
func (s *Settings) Shown(f cli.Flag) []string {
	var out []string
	for _, text := range s.Texts(f) {
		out = append(out, withoutSecrets(text))
	}
	return out
}

const hidden = "(hidden)"

var (
	// userInfo is what stands before the host in a URL, also in one within another.
	userInfo    = regexp.MustCompile(`(?i)(://|%3A%2F%2F)[^/@\s?#]*?(@|%40)`)
	secretQuery = regexp.MustCompile(`(?i)([?&][^=&]*(?:token|secret|password|key|signature)[^=&]*=)[^&]*`)
)

func withoutSecrets(text string) string {
	return secretQuery.ReplaceAllString(userInfo.ReplaceAllString(text, "${1}"+hidden+"${2}"), "${1}"+hidden)
}

// Explain adds to an error that names flags where their values are from, if not
// from the command line.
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

// Misused is an error of the person at the keyboard; it names the flag and the remedy and makes the exit
// code 2.
func Misused(format string, args ...any) error { return cli.Exit(fmt.Sprintf(format, args...), 2) }

// UsageError is the OnUsageError of all commands.
func UsageError(c *cli.Context, err error, _ bool) error {
	if _, name, unknown := strings.Cut(err.Error(), "not defined: -"); unknown {
		return Misused("unknown flag --%s; did you mean %s? %s --help lists all", name, cmp.Or(cli.SuggestFlag(c.Command.Flags, name, false), "--help"), c.Command.HelpName)
	}
	return Misused("%v%s; see %s --help", err, remedy(c, err), c.Command.HelpName)
}

// remedy says what the flag takes whose value could not be read.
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

// badFlag finds the flag in errors of flag parsers: of the command line, and of
// the environment.
var badFlag = regexp.MustCompile(`for (?:flag )?-{0,2}([a-z0-9-]+): `)
