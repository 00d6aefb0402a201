package main

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"
	"go.yaml.in/yaml/v3"

	"github.com/signpost-index/signpost/cmd/signpost/internal/configconv"
	"github.com/signpost-index/signpost/cmd/signpost/internal/screen"
)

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
	conv, err := configconv.File(c.Args().First())
	if err != nil {
		return err
	}
	role, _ := roles().Named(conv.Role)
	conv.AvoidPortsInUse(listenersOf(role.Make()), isFree)
	if err := checkConversion(c, conv); err != nil {
		conv.AddToDo("correct what signpost config check rejects", "%v", err)
	}
	slices.Sort(conv.Notes)
	for _, note := range conv.Notes {
		fmt.Fprintln(c.App.ErrWriter, "not carried over:", note)
	}
	for _, todo := range conv.ToDo {
		fmt.Fprintln(c.App.ErrWriter, "to do:", todo)
	}
	sections := map[string]map[string]any{conv.Role: conv.Settings}
	if c.Bool(flagJSON) {
		return show(c, importedConfig{Settings: sections, Pool: conv.Pool, Notes: conv.Notes, ToDo: conv.ToDo}, nil)
	}
	for _, line := range conv.Pool {
		fmt.Fprintln(screen.Verbatim(c.App.Writer), configconv.PoolLinePrefix+line)
	}
	enc := yaml.NewEncoder(screen.Verbatim(c.App.Writer))
	enc.SetIndent(2)
	return errors.Join(enc.Encode(sections), enc.Close())
}

// checkConversion validates the converted settings as signpost config check would.
func checkConversion(c *cli.Context, conv *configconv.Conversion) error {
	role, _ := roles().Named(conv.Role)
	s, err := role.Resolve(c, conv.CheckArgs(), nil)
	if err != nil {
		return err
	}
	return s.Explain(role.Check(s.Ctx))
}

// listenersOf returns the flags of cmd that set a listen address.
func listenersOf(cmd *cli.Command) []configconv.Listener {
	var listeners []configconv.Listener
	for _, f := range cmd.Flags {
		if flag, ok := f.(*cli.StringFlag); ok && strings.HasPrefix(flag.Name, flagListen) {
			listeners = append(listeners, configconv.Listener{Flag: flag.Name, Default: flag.Value})
		}
	}
	return listeners
}
