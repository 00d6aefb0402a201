package main

import (
	"context"
	"os"
	"path/filepath"
	"strings"

	"github.com/shirou/gopsutil/v4/process"

	"github.com/signpost-index/signpost/cmd/signpost/internal/settings"
	"github.com/signpost-index/signpost/internal/base/userinput"
)

// processFlags has the settings of another daemon on this machine, as far as this user can see them.
type processFlags struct {
	role              string
	args, environment []string
	workingDir        string
	file              *settings.File // may be nil
}

func flagsOf(ctx context.Context, p *process.Process, role string, args []string) processFlags {
	f := processFlags{role: role, args: args}
	// Both are empty for another user's process.
	f.environment, _ = p.EnvironWithContext(ctx)
	f.workingDir, _ = p.CwdWithContext(ctx)
	path := f.path(settings.FlagConfig)
	if info, err := os.Stat(path); err == nil && info.Mode().IsRegular() && filepath.IsAbs(path) {
		f.file, _ = roles().ReadFile(path) // the settings of an invalid file remain unknown
	}
	return f
}

// value returns the value of a flag from the arguments, the environment or the settings file, or "".
func (f processFlags) value(flag string) (value string) {
	if f.file != nil {
		value = f.file.Text(f.role, flag)
	}
	for _, variable := range f.environment {
		if text, ok := strings.CutPrefix(variable, settings.Env(flag)[0]+"="); ok && text != "" {
			value = text
		}
	}
	for i, arg := range f.args {
		switch name, text, joined := strings.Cut(arg, "="); {
		case name != "--"+flag && name != "-"+flag:
		case joined:
			value = text
		case i+1 < len(f.args):
			value = f.args[i+1]
		}
	}
	return value
}

// path is like value, but resolves a path as the daemon has.
func (f processFlags) path(flag string) string {
	path := f.value(flag)
	if expanded, err := userinput.ExpandHome(path); err == nil {
		path = expanded
	}
	if path != "" && !filepath.IsAbs(path) {
		return filepath.Join(f.workingDir, path)
	}
	return path
}
