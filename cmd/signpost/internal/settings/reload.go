package settings

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"
)

// Live has, by flag, what puts a new value in force in a running process. The
// values it is called with have been checked.
type Live map[string]func(*cli.Context)

// Reloader knows the values in force. One goroutine uses it.
type Reloader struct {
	settings *Settings // as they were read last
	start    *Settings // as the process has started with them
	log      *slog.Logger
	live     Live
	running  map[string]*Settings // by flag: whose value is in force, if not that of start
}

// NewReloader takes the settings that a process has started with.
func NewReloader(s *Settings, log *slog.Logger, live Live) *Reloader {
	return &Reloader{settings: s, log: log, live: live, start: s, running: make(map[string]*Settings)}
}

// Reload reads the file and puts in force what differs and can be changed. All
// of the file must be good, or nothing is changed.
func (r *Reloader) Reload() {
	if r.settings.File == nil {
		r.log.Info("no settings read again: there is no --" + FlagConfig + "; flags and variables change with a restart")
		return
	}
	next, err := r.read()
	if err != nil {
		r.log.Error("settings not read again; the running ones stay", "err", err)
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
				r.log.Info("setting changed in the file only: it is given before that", "setting", name, "running", old, "from", from)
			}
		case change == nil:
			r.log.Warn("setting differs: it needs a restart", "setting", name, "running", old, "new", new, "from", from)
		default:
			tell := func() { r.log.Info("setting changed", "setting", name, "old", old, "new", new, "from", from) }
			told := r.log.Enabled(context.Background(), slog.LevelInfo) // a change of the log level is told at the lower one
			if told {
				tell()
			}
			if change(next.Ctx); !told {
				tell()
			}
			r.running[name] = next
			changed++
		}
	}
	r.log.Info("settings read again", "file", next.File.path, "changed", changed)
	r.settings = next
}

// read has what the file says now below the same flags and environment.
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

// fileDiffers tells of a flag whether the file gives it another value than before.
func (r *Reloader) fileDiffers(next *Settings, name string) bool {
	section := next.Role.Name
	return !slices.Equal(r.settings.File.sections[section][name].texts, next.File.sections[section][name].texts)
}
