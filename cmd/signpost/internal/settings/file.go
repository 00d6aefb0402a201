package settings

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"
	"go.yaml.in/yaml/v3"

	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/base/userinput"
)

const (
	FlagConfig = "config"
	// MaxFileBytes limits the size of a settings file. It is far more than all settings of all roles need.
	MaxFileBytes = 1 << 20
)

// EnvPrefix is the prefix of all environment variables.
const EnvPrefix = "SIGNPOST_"

// Env returns the environment variable for the named flag, in the form of a flag's EnvVars field.
func Env(name string) []string {
	return []string{EnvPrefix + strings.ToUpper(strings.ReplaceAll(name, "-", "_"))}
}

// UnsetEmptyVariables removes the blank variables with EnvPrefix from the environment. Templates and compose files write an
// empty value for a setting that a machine does not have.
func UnsetEmptyVariables() {
	for _, variable := range os.Environ() {
		name, value, _ := strings.Cut(variable, "=")
		if strings.HasPrefix(name, EnvPrefix) && strings.TrimSpace(value) == "" {
			_ = os.Unsetenv(name) // it does not fail on Unix
		}
	}
}

// ConfigFlag returns the --config flag, which names the settings file.
func ConfigFlag() cli.Flag {
	return &cli.StringFlag{Name: FlagConfig, EnvVars: Env(FlagConfig), Usage: "YAML `FILE` with settings; flags and environment " +
		"variables take precedence; reloaded on SIGHUP"}
}

// JSONFlag returns the --json flag, which makes a command print JSON.
func JSONFlag() cli.Flag {
	return &cli.BoolFlag{Name: "json", EnvVars: Env("json"), Usage: "print JSON"}
}

// File is a parsed settings file. It has one section per role, which maps the names of that role's flags to values in
// command-line syntax.
type File struct {
	path     string
	roles    Roles
	lines    []string
	sections map[string]map[string]fileValue // by role, then by flag name
}

// fileValue is the value of one setting in the file: a single string or the items of a list. It also holds the line
// number of the setting's key.
type fileValue struct {
	texts []string
	line  int
	// shownAsDefault is set if the line has the comment with which signpost config show marks a default value.
	shownAsDefault bool
}

// syntaxRemedy follows an error of the YAML parser, which often reports the first line of the enclosing section.
const syntaxRemedy = `the mistake may be in a later line: indent with spaces only, quote strings that begin with [ { * & ! | > % @ ` +
	`or contain ": ", and save the file as UTF-8`

// ReadFile reads a settings file. Every section and key must be known. A file may have several YAML documents, whose
// sections are combined. The error lists the first problems, each with its line.
func (rs Roles) ReadFile(path string) (*File, error) {
	text, err := userinput.ReadFile(path, MaxFileBytes)
	if err != nil {
		return nil, Misused("--%s: %w", FlagConfig, err)
	}
	roots, err := parseDocuments(text)
	if err != nil {
		return nil, Misused("%s: %w; %s", path, err, syntaxRemedy)
	}
	f := &File{path: path, roles: rs, lines: strings.Split(string(text), "\n"), sections: make(map[string]map[string]fileValue)}
	var found problems
	for _, root := range roots {
		f.checkTags(root, &found)
		f.readSections(root, &found)
	}
	if err := found.err(); err != nil {
		return nil, err
	}
	return f, nil
}

// parseDocuments returns the root node of each YAML document in text.
func parseDocuments(text []byte) ([]*yaml.Node, error) {
	var roots []*yaml.Node
	decoder := yaml.NewDecoder(bytes.NewReader(text))
	for {
		var doc yaml.Node
		err := decoder.Decode(&doc)
		if errors.Is(err, io.EOF) {
			return roots, nil
		}
		if err != nil {
			return nil, err
		}
		roots = append(roots, doc.Content...)
	}
}

// plainTags are the YAML tags that do not change the meaning of what follows them.
var plainTags = []string{"!!str", "!!int", "!!float", "!!bool", "!!null", "!!seq", "!!map"}

// checkTags rejects YAML tags such as !env or !include in the node n and its descendants. Other programs evaluate such
// tags, but Signpost does not.
func (f *File) checkTags(n *yaml.Node, found *problems) {
	if n.Style&yaml.TaggedStyle != 0 && !slices.Contains(plainTags, n.Tag) {
		found.add(
			fmt.Errorf("%s: the YAML tag %.80s is not supported; write the value itself, in quotes if it begins with an exclamation mark",
				f.at(n.Line), n.Tag))
	}
	for _, child := range n.Content {
		f.checkTags(child, found)
	}
}

// spansLines reports whether n is an unquoted value that spans several lines. YAML joins such lines, so a setting that
// is indented too far would silently become part of the previous value.
func (f *File) spansLines(n *yaml.Node) bool {
	return n.Kind == yaml.ScalarNode && n.Style == 0 && n.Line <= len(f.lines) && !strings.Contains(f.lines[n.Line-1], n.Value)
}

// Has reports whether the file has a section for role.
func (f *File) Has(role string) bool { return f.sections[role] != nil }

// Text returns the unparsed value of a flag in the section of a role, or "". The items of a list are separated by commas.
func (f *File) Text(role, flag string) string { return strings.Join(f.sections[role][flag].texts, ",") }

func (f *File) at(line int) string { return fmt.Sprintf("%s:%d", text.Name(f.path), line) }

func (f *File) readSections(root *yaml.Node, found *problems) {
	if root.Kind == yaml.ScalarNode && root.Tag == "!!null" { // an empty document
		return
	}
	if root.Kind != yaml.MappingNode {
		found.add(fmt.Errorf("%s: want sections, such as indexer: with its settings below, indented", f.at(root.Line)))
		return
	}
	for n := 0; n < len(root.Content) && !found.isFull(); n += 2 {
		key, body := root.Content[n], root.Content[n+1]
		r, known := f.roles.Named(strings.ToLower(key.Value))
		switch {
		case !known:
			found.add(fmt.Errorf("%s: unknown section %.80q; did you mean %q? Sections are %s",
				f.at(key.Line), key.Value, Nearest(f.roles.Names(), key.Value), strings.Join(f.roles.Names(), ", ")))
		case f.sections[r.Name] != nil:
			found.add(fmt.Errorf("%s: section %s appears twice; merge the two", f.at(key.Line), r.Name))
		default:
			section := make(map[string]fileValue)
			f.sections[r.Name] = section
			f.readSection(r, body, section, found)
		}
	}
}

func (f *File) readSection(r Role, body *yaml.Node, into map[string]fileValue, found *problems) {
	if body.Kind == yaml.ScalarNode && body.Tag == "!!null" {
		return
	}
	if body.Kind != yaml.MappingNode {
		found.add(fmt.Errorf("%s: section %s: want settings, such as %s: info", f.at(body.Line), r.Name, "log-level"))
		return
	}
	flags := r.Flags()
	for n := 0; n < len(body.Content) && !found.isFull(); n += 2 {
		key, value := body.Content[n], body.Content[n+1]
		name := strings.ToLower(key.Value)
		v, err := readValue(flags[name], value)
		_, isList := flags[name].(*List)
		_, twice := into[name]
		switch {
		case flags[name] == nil:
			err = f.unknownKey(r, name)
		case twice:
			err = fmt.Errorf("%s.%s appears twice, first in line %d; remove one", r.Name, name, into[name].line)
		case err != nil:
			err = fmt.Errorf("%s.%s: %w", r.Name, name, err)
		case !isList && f.spansLines(value):
			err = fmt.Errorf("%s.%s: the value continues on the next line; check the indentation there, or quote the value", r.Name, name)
		}
		if err != nil {
			found.add(fmt.Errorf("%s: %w", f.at(key.Line), err))
			continue
		}
		v.line = key.Line
		v.shownAsDefault = strings.Trim(value.LineComment, "# \t") == sourceDefault
		into[name] = v
	}
}

// unknownKey returns the error for an unknown key. The error suggests the most similar key of the same section. If the
// key is valid in another section, the error names that section too.
func (f *File) unknownKey(r Role, name string) error {
	if name == FlagConfig {
		return fmt.Errorf(
			"%s.%s: a settings file cannot include another one; use --%s or %s", r.Name, name, FlagConfig, Env(FlagConfig)[0])
	}
	nearest := Nearest(slices.Sorted(maps.Keys(r.Flags())), name)
	text := fmt.Sprintf("unknown key %.80q in section %s; did you mean %q?", name, r.Name, nearest)
	for _, other := range f.roles {
		if other.Flags()[name] != nil {
			return fmt.Errorf("%s It is a key of section %s", text, other.Name)
		}
	}
	return errors.New(text)
}

// readValue returns the text of a YAML value, or of each item of a list. Parsing the text is left to the flag.
func readValue(f cli.Flag, n *yaml.Node) (fileValue, error) {
	_, list := f.(*List)
	switch {
	case n.Style&(yaml.LiteralStyle|yaml.FoldedStyle) != 0: // trim the newline that ends a | or > block
		return fileValue{texts: []string{strings.TrimSpace(n.Value)}}, nil
	case n.Kind == yaml.ScalarNode && n.Tag != "!!null":
		return fileValue{texts: []string{n.Value}}, nil
	case n.Kind == yaml.SequenceNode && list:
		var v fileValue
		for _, item := range n.Content {
			if item.Kind != yaml.ScalarNode || item.Tag == "!!null" {
				return v, errors.New("give a list of strings")
			}
			v.texts = append(v.texts, item.Value)
		}
		return v, nil
	case n.Kind == yaml.AliasNode:
		return fileValue{}, errors.New("YAML aliases are not supported; write the value itself, in quotes if it begins with *")
	case n.Kind == yaml.ScalarNode && n.Value == "~":
		return fileValue{}, errors.New("has no value, because ~ means null in YAML; write ~/ for the home directory")
	case n.Kind == yaml.ScalarNode:
		return fileValue{}, errors.New(`has no value; give one, or "" for an empty string, or remove the line`)
	}
	return fileValue{}, fmt.Errorf("give %s", ValueKind(f))
}

// Nearest returns the string in the list that is most similar to the given word.
func Nearest(known []string, word string) string {
	const maxCompared = 80 // longer than any known word
	word = word[:min(len(word), maxCompared)]
	flags := make([]cli.Flag, len(known))
	for n, k := range known {
		flags[n] = &cli.StringFlag{Name: k}
	}
	if found := strings.TrimLeft(cli.SuggestFlag(flags, word, true), "-"); found != "" || len(known) == 0 {
		return found
	}
	return slices.Min(known)
}

// ValueKind describes the type of value that f accepts, for use in messages.
func ValueKind(f cli.Flag) string {
	switch f.(type) {
	case *cli.BoolFlag:
		return "true or false"
	case *cli.IntFlag, *cli.Int64Flag:
		return "a whole number"
	case *cli.Uint64Flag, *cli.UintFlag:
		return "a whole number, 0 or more"
	case *cli.Float64Flag:
		return "a number"
	case *cli.DurationFlag:
		return "a duration with a unit, such as 500ms, 10s or 1h30m"
	case *List:
		return "a list of strings"
	}
	return "a text"
}
