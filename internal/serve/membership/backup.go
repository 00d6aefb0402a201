package membership

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/base/advice"
	"github.com/signpost-index/signpost/internal/base/durable"
	"github.com/signpost-index/signpost/internal/base/userinput"
	"github.com/signpost-index/signpost/internal/cluster/lost"
	"github.com/signpost-index/signpost/internal/cluster/poolstate"
	"github.com/signpost-index/signpost/internal/content/backupfile"
)

// This file carries a pool's machines and settings through a backup.
//
// A snapshot has a Roster, but neither the token nor the directory. A restored machine therefore founds or joins a pool as an empty one
// does, and contacts only the addresses in Config.Join. If it joins a running pool, that pool's state prevails. If it founds one, the
// pool gets the roster's settings, and awaits each of its machines until that has joined or an operator has removed it.

const (
	// awaitedPrefix is followed by the ID that a machine had in a backup, or by unknownMachines. The value is a backedUp in JSON.
	awaitedPrefix = "awaited "
	// unknownMachines stands for the other machines of a pool whose snapshot has no roster.
	unknownMachines = "other-machines"
	unknownAddress  = unknownMachines + ":" + DefaultPort
	// backupOwner takes the place of a machine's ID in the keys of restored settings.
	backupOwner = "backup"
	// backupStamp is the stamp of the entries that come from a roster. Every other change overrides them.
	backupStamp = 1
)

// errNotRestored is the result of dialing an awaited machine.
var errNotRestored = errors.New("it has not been restored yet; restore it into this pool, or give it up by removing it")

// Roster is what a snapshot records of a pool's directory.
type Roster struct {
	Self     peer.ID                    `json:",omitempty"` // the machine of the snapshot
	Indexers map[string]string          `json:",omitempty"` // the address of each machine with an indexer, by ID
	Settings map[string]json.RawMessage `json:",omitempty"`
}

// backedUp describes a machine of a backup.
type backedUp struct {
	Address   string  // at the time of the backup
	Successor peer.ID `json:",omitempty"` // the machine that was restored from its snapshot, if that has another identity
}

// ReadDirectory returns the directory that is saved in a member's data directory, or ErrNoMember.
func ReadDirectory(dir string) (*Directory, error) {
	_, d, err := readState(dir)
	if err == nil && d == nil {
		err = ErrNoMember
	}
	return d, err
}

// Roster returns the roster for a snapshot of the given machine. It includes the machines that the pool still awaits.
func (d *Directory) Roster(self peer.ID) Roster {
	r := Roster{Self: self, Indexers: d.awaited(), Settings: maps.Clone(d.Settings)}
	for _, m := range d.Machines {
		if m.Indexer {
			r.Indexers[m.ID.String()] = m.Address
		}
	}
	return r
}

// parseBackedUp adds an entry with awaitedPrefix to d.
func (d *Directory) parseBackedUp(id, value string) (err error) {
	var m backedUp
	if err := json.Unmarshal([]byte(value), &m); err != nil {
		return err
	}
	if m.Address, err = ParseAddress(m.Address); err != nil {
		return err
	}
	if d.backedUp == nil {
		d.backedUp = make(map[string]backedUp)
	}
	d.backedUp[id] = m
	return nil
}

// awaited returns the previous addresses of the machines that have not been restored yet, by ID. The entry that lists a machine also
// ends the wait for it, so no version of the directory lacks both the machine and its placeholder.
func (d *Directory) awaited() map[string]string {
	addresses := make(map[string]string)
	for id, m := range d.backedUp {
		_, joined := d.entries[machinePrefix+cmp.Or(m.Successor.String(), id)]
		_, wasMember := d.entries[machinePrefix+id]
		if !joined && !wasMember {
			addresses[id] = m.Address
		}
	}
	return addresses
}

// AwaitsRestore reports whether the pool is being restored from a backup, and some of its machines have not joined yet.
func (d *Directory) AwaitsRestore() bool { return len(d.awaited()) > 0 }

// placeholder returns the machine that stands for an awaited one with the given previous address.
func placeholder(address string) Machine {
	return Machine{Address: lost.UnrestoredAddress(address), Indexer: true}
}

// UnknownMachinesAddress returns the address of the member that a pool awaits if it was founded with a snapshot that has no roster.
func UnknownMachinesAddress() string { return placeholder(unknownAddress).Address }

// placeholders returns the machines that stand for the awaited ones, sorted by address.
func (d *Directory) placeholders() (machines []Machine) {
	for _, address := range slices.Compact(slices.Sorted(maps.Values(d.awaited()))) {
		machines = append(machines, placeholder(address))
	}
	return machines
}

// abandonment returns the changes that end the wait for the placeholder with the given admin URL. The machine can still join later.
func (d *Directory) abandonment(adminURL string) poolstate.Set {
	changes := make(poolstate.Set)
	for id, address := range d.awaited() {
		if placeholder(address).URL(Admin) == adminURL {
			changes[awaitedPrefix+id] = d.entry("")
		}
	}
	return changes
}

// Successors maps the IDs of machines that are gone to those of the members that were restored from their snapshots.
func (d *Directory) Successors() map[peer.ID]peer.ID {
	successors := make(map[peer.ID]peer.ID)
	for text, m := range d.backedUp {
		id, err := userinput.PeerID(text)
		_, remains := d.Machine(id)
		if _, listed := d.Machine(m.Successor); err == nil && listed && !remains {
			successors[id] = m.Successor
		}
	}
	return successors
}

// isRestored reports whether the data directory was created by a restore.
func (cfg Config) isRestored() bool {
	return cfg.hasFile(backupfile.Restored) || cfg.hasFile(backupfile.Roster)
}

func (cfg Config) hasFile(name string) bool {
	info, err := os.Stat(filepath.Join(cfg.Dir, name))
	return cfg.Dir != "" && err == nil && info.Mode().IsRegular()
}

// adoptBackup adds the roster of a restored machine to the directory. It must be called when the machine has founded or joined a pool,
// before the directory lists it or is saved.
func (m *Member) adoptBackup() error {
	if !m.cfg.isRestored() {
		return nil
	}
	d := m.Directory()
	founds := len(d.Machines) == 0
	wholePool := founds || len(d.awaited()) > 0
	var roster Roster
	path := filepath.Join(m.cfg.Dir, backupfile.Roster)
	if founds && !m.cfg.hasFile(backupfile.Roster) {
		roster.Indexers = map[string]string{unknownMachines: unknownAddress}
	}
	err := durable.ReadJSON(path, &roster)
	if err == nil {
		err = m.merge(d.adoption(roster, m.id, m.cfg.Settings, wholePool))
	}
	if err != nil {
		return fmt.Errorf("cannot use %s: %w; restore the snapshot again", path, err)
	}
	var others []string
	for id, address := range m.Directory().awaited() {
		if id != cmp.Or(roster.Self, m.id).String() {
			others = append(others, placeholder(address).Address)
		}
	}
	if len(others) > 0 {
		m.cfg.Log.Warn("lookups that find nothing return 503 until the other machines of the backup have joined, "+
			"or you have given them up with "+m.cfg.setup().Complete(advice.PoolRemove.With()).String(), "machines", others)
	}
	return m.cfg.markPoolRestored(wholePool)
}

// adoption returns the changes that a restored machine makes to the directory, given its identity and its own settings.
func (d *Directory) adoption(roster Roster, self peer.ID, given map[string]json.RawMessage, wholePool bool) poolstate.Set {
	changes := make(poolstate.Set)
	for id, address := range roster.Indexers {
		switch {
		case id == roster.Self.String() && roster.Self != self:
			changes[awaitedPrefix+id] = d.jsonEntry(backedUp{Address: address, Successor: self})
		case wholePool:
			entry := d.jsonEntry(backedUp{Address: address})
			entry.Stamp = backupStamp
			changes[awaitedPrefix+id] = entry
		}
	}
	if !wholePool {
		return changes
	}
	for name, value := range roster.Settings {
		key := settingPrefix + name + " " + backupOwner
		if given[name] != nil {
			changes[key] = d.entry("") // removing the flag later must reset the setting, as it did before the restore
		} else if _, restored := d.entries[key]; !restored {
			changes[key] = poolstate.Entry{Stamp: backupStamp, Value: string(value)}
		}
	}
	return changes
}

// markPoolRestored tells the indexer whether the whole pool is being restored.
func (cfg Config) markPoolRestored(wholePool bool) error {
	path := filepath.Join(cfg.Dir, backupfile.PoolRestored)
	if wholePool && cfg.hasFile(backupfile.Restored) {
		return durable.Replace(path, nil, 0o600)
	}
	if err := os.Remove(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}
