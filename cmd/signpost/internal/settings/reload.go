package settings

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"
)

// Live maps the name of each reloadable flag to the function that applies a new value to the running process. The
// values are validated before the function is called.
type Live map[string]func(*cli.Context)

// Reloader tracks the settings in effect and applies changes from the file. It is not safe for concurrent use.
type Reloader struct {
	settings *Settings // the most recently read settings
	start    *Settings // the settings at startup
	log      *slog.Logger
	live     Live
	running  map[string]*Settings // by flag name: the settings from the last reload that changed the flag
}

// NewReloader returns a Reloader for a process that started with the settings s.
func NewReloader(s *Settings, log *slog.Logger, live Live) *Reloader {
	return &Reloader{settings: s, log: log, live: live, start: s, running: make(map[string]*Settings)}
}

// Reload reads the file again and applies the changed settings that are reloadable. It logs the changes that need a
// restart. If any part of the file is invalid, nothing is changed.
func (r *Reloader) Reload() {
	if r.settings.File == nil {
		r.log.Info(
			"no settings to reload: the daemon was started without --" + FlagConfig +
				"; changing flags or environment variables requires a restart")
		return
	}
	next, err := r.read()
	if err != nil {
		r.log.Error("cannot reload the settings; the current ones remain in effect", "err", err)
		return
	}
	changed := 0
	for _, f := range next.Command.Flags {
		name := f.Names()[0]
		running, from, change := cmp.Or(r.running[name], r.start), next.Source(name), r.live[name]
		old, new := strings.Join(running.Shown(f), ","), strings.Join(next.Shown(f), ",")
		switch {
		case slices.Equal(running.Texts(f), next.Texts(f)):
			if (from == "flag" || strings.HasPrefix(from, "env ")) && r.fileDiffers(next, name) {
				r.log.Info(
					"setting changed in the file, but a flag or environment variable overrides it",
					"setting", name, "running", old, "from", from)
			}
		case change == nil:
			r.log.Warn("setting changed in the file, but requires a restart", "setting", name, "running", old, "new", new, "from", from)
		default:
			tell := func() { r.log.Info("setting changed", "setting", name, "old", old, "new", new, "from", from) }
			// The changed setting may be the log level itself. If level Info is enabled now, log the change before
			// applying it, and otherwise afterwards. The message then appears if either the old or the new level allows
			// it.
			logFirst := r.log.Enabled(context.Background(), slog.LevelInfo)
			if logFirst {
				tell()
			}
			change(next.Ctx)
			if !logFirst {
				tell()
			}
			r.running[name] = next
			changed++
		}
	}
	r.log.Info("settings reloaded", "file", next.File.path, "changed", changed)
	r.settings = next
}

// read resolves and validates the settings again, from the current file and the original flags and environment.
func (r *Reloader) read() (*Settings, error) {
	s := r.settings
	file, err := s.File.roles.ReadFile(s.File.path)
	if err != nil {
		return nil, err
	}
	next, err := s.Role.Resolve(s.parent, s.args, file)
	if err != nil {
		return nil, err
	}
	return next, next.Explain(s.Role.Check(next.Ctx))
}

// fileDiffers reports whether the file's value for the named flag has changed since the previous read.
func (r *Reloader) fileDiffers(next *Settings, name string) bool {
	section := next.Role.Name
	return !slices.Equal(r.settings.File.sections[section][name].texts, next.File.sections[section][name].texts)
}
