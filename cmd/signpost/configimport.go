package main

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/urfave/cli/v2"
	"go.yaml.in/yaml/v3"

	"github.com/signpost-index/signpost/cmd/signpost/internal/screen"
	"github.com/signpost-index/signpost/cmd/signpost/internal/storetheindex"
	"github.com/signpost-index/signpost/internal/userinput"
)

// poolLinePrefix is the prefix with which config import prints each line of the pool file. It turns the line into a
// YAML comment.
const poolLinePrefix = "# " + importedPoolFile + ": "

func configImportCommand() *cli.Command {
	return &cli.Command{
		Name:      "import",
		Usage:     "convert the configuration of storetheindex or its assigner to a settings file",
		ArgsUsage: "FILE",
		Description: "For operators who move to Signpost. Example:\n" +
			"  signpost config import ~/.storetheindex/config > signpost.yaml\n\n" +
			"On stderr, the command lists the settings that it did not carry over, and then what you\n" +
			"must do before you use the file. doc/manual/migrate.md has the other steps.",
		Action: runConfigImport,
	}
}

// importedConfig is what config import prints with --json.
type importedConfig struct {
	Settings map[string]map[string]any // by role and name
	Pool     []string                  `json:",omitempty"` // lines of the pool file
	Notes    []string                  `json:",omitempty"` // settings that could not be converted
	ToDo     []string                  `json:",omitempty"` // what the operator must add or correct
}

func runConfigImport(c *cli.Context) error {
	conv, err := convertFile(c.Args().First())
	if err != nil {
		return err
	}
	conv.avoidPortsInUse()
	if err := conv.check(c); err != nil {
		conv.todo("correct what signpost config check rejects", "%v", err)
	}
	slices.Sort(conv.notes)
	for _, note := range conv.notes {
		fmt.Fprintln(c.App.ErrWriter, "not carried over:", note)
	}
	for _, todo := range conv.todos {
		fmt.Fprintln(c.App.ErrWriter, "to do:", todo)
	}
	sections := map[string]map[string]any{conv.role: conv.settings}
	if c.Bool(flagJSON) {
		return show(c, importedConfig{Settings: sections, Pool: conv.pool, Notes: conv.notes, ToDo: conv.todos}, nil)
	}
	for _, line := range conv.pool {
		fmt.Fprintln(screen.Verbatim(c.App.Writer), poolLinePrefix+line)
	}
	enc := yaml.NewEncoder(screen.Verbatim(c.App.Writer))
	enc.SetIndent(2)
	return errors.Join(enc.Encode(sections), enc.Close())
}

// convertFile converts the configuration of storetheindex or its assigner.
func convertFile(name string) (*conversion, error) {
	raw, err := userinput.ReadFile(name, storetheindex.MaxConfigBytes)
	if err != nil {
		return nil, misused("%v", err)
	}
	var tree map[string]any
	treeErr := json.Unmarshal(raw, &tree)
	cfg, err := storetheindex.ParseConfig(raw)
	if err != nil || treeErr != nil {
		return nil, misused("%s: %v; want the JSON configuration of storetheindex or its assigner", name, cmp.Or(treeErr, err))
	}
	known, isAssigner := false, false
	for key := range tree {
		known = known || isKnownSection(key) || strings.EqualFold(key, "Version")
		isAssigner = isAssigner || strings.EqualFold(key, "Assignment") || strings.EqualFold(key, "Daemon")
	}
	if !known {
		return nil, misused("%s has no setting of storetheindex or its assigner", name)
	}
	conv := &conversion{from: cfg, settings: make(map[string]any)}
	if isAssigner {
		conv.convertAssigner()
	} else {
		conv.convertIndexer()
	}
	conv.notes = append(conv.notes, unconvertedNotes(tree)...)
	return conv, nil
}

// check validates the converted settings as signpost config check would. The pool file does not exist yet, so an empty
// file is used instead.
func (conv *conversion) check(c *cli.Context) error {
	var args []string
	for flag, value := range conv.settings {
		if flag == flagPool {
			value = os.DevNull
		}
		values, isList := value.([]string)
		if !isList {
			values = []string{fmt.Sprint(value)}
		}
		for _, v := range values {
			args = append(args, "--"+flag+"="+v)
		}
	}
	role, _ := roles().Named(conv.role)
	s, err := role.Resolve(c, args, nil)
	if err != nil {
		return err
	}
	return s.Explain(role.Check(s.Ctx))
}

// avoidPortsInUse changes listen ports that are in use on this machine, most likely by the storetheindex daemon that is
// being replaced. The old and the new daemon could otherwise share the gossip port, and each would get only some of the
// connections.
func (conv *conversion) avoidPortsInUse() {
	role, _ := roles().Named(conv.role)
	for _, f := range role.Make().Flags {
		flag := f.Names()[0]
		stringFlag, isString := f.(*cli.StringFlag)
		if !isString || !strings.HasPrefix(flag, flagListen) {
			continue
		}
		addr, given := conv.settings[flag].(string)
		if !given {
			addr = stringFlag.Value
		}
		host, port, err := net.SplitHostPort(addr)
		n, _ := strconv.Atoi(port)
		if err != nil || n == 0 || isFree(addr) {
			continue
		}
		taken := slices.Collect(maps.Values(conv.settings))
		other := addr
		for n += 1000; n < 1<<16 && (slices.Contains(taken, any(other)) || !isFree(other)); n++ {
			other = net.JoinHostPort(host, strconv.Itoa(n))
		}
		conv.settings[flag] = other
		conv.note("port "+port, "this port is in use on this machine, so %s is set to %s", flag, other)
	}
}
