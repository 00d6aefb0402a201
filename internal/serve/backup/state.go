package backup

import (
	"bytes"
	"encoding/json"
	"slices"

	"github.com/signpost-index/signpost/internal/content/backupfile"
	"github.com/signpost-index/signpost/internal/features/snapshot"
	"github.com/signpost-index/signpost/internal/serve/membership"
)

func stateFile(path string, value any) (snapshot.StateFile, error) {
	content, err := json.Marshal(value)
	return snapshot.StateFile{Path: path, Content: content}, err
}

// withoutSecrets deletes the settings that have a URL with credentials or a query, unless the user has asked for them.
func (cfg Config) withoutSecrets(roster membership.Roster) membership.Roster {
	for name, value := range roster.Settings {
		if !cfg.WithKeys && bytes.ContainsAny(value, "@?") {
			cfg.Logger.Warn("the snapshot omits a setting that may contain a password; set it again after a restore", "flag", "--"+name)
			delete(roster.Settings, name)
		}
	}
	return roster
}

// RosterOf returns the machines and the settings that a snapshot has recorded, if any.
func RosterOf(m snapshot.Manifest) (roster membership.Roster, ok bool) {
	i := slices.IndexFunc(m.State, func(f snapshot.StateFile) bool { return f.Path == backupfile.Roster })
	ok = i >= 0 && json.Unmarshal(m.State[i].Content, &roster) == nil
	return roster, ok
}
