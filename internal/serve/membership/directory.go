package membership

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/base/userinput"
	"github.com/signpost-index/signpost/internal/cluster/poolstate"
)

// The keys of the directory. Other keys are kept and ignored, so that later releases can add some.
const (
	tokenKey      = "token"          // the stamp is the token's generation
	assignersKey  = "assigners"      // Assigners in JSON
	machinePrefix = "machine "       // followed by an ID; Machine in JSON, written by that machine, and deleted if it is displaced
	removedPrefix = "removed "       // followed by an ID; the value is the time of the removal
	settingPrefix = "setting "       // followed by a name, a space and the ID of the machine that has the setting
	retiredPrefix = "retired-token " // followed by the generation modulo maxRetired; like tokenKey, for a token that was replaced
)

// weakening lists the settings that disable a protection. They apply only while a current member has them.
var weakening = []string{"allow-private", "any-publisher"}

// maxRetired is the number of rotations after which a machine that has missed them no longer recognizes newer members.
const maxRetired = 8

// maxEntries limits the size of the directory.
const maxEntries = 8192

// Machine is a member of the pool that has a pool port.
type Machine struct {
	ID       peer.ID `json:"-"`
	Address  string  // host:port of its pool port
	Indexer  bool    `json:",omitzero"` // it runs an indexer
	Assigner bool    `json:",omitzero"` // it can run an assigner
}

// URL returns the base URL of one of the machine's services.
func (m Machine) URL(s Service) string { return "https://" + m.Address + string(s) }

// PoolMember returns the URLs of the machine's indexer.
func (m Machine) PoolMember() admin.PoolMember {
	return admin.PoolMember{Find: m.URL(Find), Ingest: m.URL(Ingest), Admin: m.URL(Admin)}
}

// Directory is one version of what the machines of a pool know about each other. It is immutable.
type Directory struct {
	// Machines is sorted by ID. It omits those that were removed, and those that were displaced: a newer machine has taken
	// their address.
	Machines  []Machine
	Assigners Assigners
	// Settings has the JSON value of each setting that some machine has. If machines disagree, the last change wins. The settings
	// of a former machine still apply, except those in weakening.
	Settings map[string]json.RawMessage

	setBy    map[string]string // the machine whose value is in Settings
	entries  poolstate.Set
	digest   string
	token    token
	retired  []token
	removed  map[peer.ID]bool
	backedUp map[string]backedUp // see backup.go
	replaced chan struct{}
}

// OriginOf says where the value of a setting comes from.
func (d *Directory) OriginOf(setting string) string {
	machine, isSet := d.setBy[setting]
	if !isSet {
		return "default"
	}
	if i := slices.IndexFunc(d.Machines, func(m Machine) bool { return m.ID.String() == machine }); i >= 0 {
		return "set on " + d.Machines[i].Address
	}
	return "set on a former machine; to change it, give the flag to a current one"
}

// parseDirectory validates and interprets the entries of a directory.
func parseDirectory(entries poolstate.Set) (*Directory, error) {
	if len(entries) > maxEntries {
		return nil, fmt.Errorf("the directory has more than %d entries", maxEntries)
	}
	if err := entries.Validate(); err != nil {
		return nil, err
	}
	d := &Directory{
		Settings: make(map[string]json.RawMessage), setBy: make(map[string]string),
		entries: maps.Clone(entries), removed: make(map[peer.ID]bool), replaced: make(chan struct{}),
	}
	oldestFirst := slices.SortedFunc(maps.Keys(entries), func(a, b string) int {
		return cmp.Or(cmp.Compare(entries[a].Stamp, entries[b].Stamp), cmp.Compare(a, b))
	})
	for _, key := range oldestFirst {
		if err := d.parseEntry(key, entries[key].Value); err != nil {
			return nil, fmt.Errorf("entry %.100q of the directory: %w", key, err)
		}
	}
	if d.token.Generation == 0 {
		return nil, errors.New("the directory has no token")
	}
	d.digest = d.entries.Digest()
	d.Machines = slices.DeleteFunc(d.Machines, func(m Machine) bool { return d.removed[m.ID] })
	slices.SortFunc(d.Machines, func(a, b Machine) int { return cmp.Compare(a.ID, b.ID) })
	for _, key := range oldestFirst {
		d.applySetting(key, entries[key].Value)
	}
	for _, id := range []*peer.ID{&d.Assigners.Primary, &d.Assigners.Standby} {
		if m, _ := d.Machine(*id); !m.Assigner {
			*id = ""
		}
	}
	return d, nil
}

// parseEntry adds one entry to d. It overrides the entries that were added before.
func (d *Directory) parseEntry(key, value string) (err error) {
	kind, subject, _ := strings.Cut(key, " ")
	switch {
	case value == "": // deleted
	case key == tokenKey:
		d.token, err = parseToken(value)
	case kind+" " == retiredPrefix:
		var t token
		t, err = parseToken(value)
		d.retired = append(d.retired, t)
	case key == assignersKey:
		err = json.Unmarshal([]byte(value), &d.Assigners)
	case kind+" " == removedPrefix:
		var id peer.ID
		id, err = userinput.PeerID(subject)
		d.removed[id] = true
	case kind+" " == awaitedPrefix:
		err = d.parseBackedUp(subject, value)
	case kind+" " == machinePrefix:
		var m Machine
		if m.ID, err = userinput.PeerID(subject); err != nil {
			return err
		}
		if err := json.Unmarshal([]byte(value), &m); err != nil {
			return err
		}
		d.displace(m.Address)
		d.Machines = append(d.Machines, m)
		_, err = ParseAddress(m.Address)
	}
	return err
}

// applySetting adds an entry to d.Settings if it is a setting that applies. d.Machines must be complete.
func (d *Directory) applySetting(key, value string) {
	subject, isSetting := strings.CutPrefix(key, settingPrefix)
	if !isSetting || value == "" {
		return
	}
	name, machine, _ := strings.Cut(subject, " ")
	isSetter := func(m Machine) bool { return m.ID.String() == machine }
	if !slices.Contains(weakening, name) || slices.ContainsFunc(d.Machines, isSetter) {
		d.Settings[name], d.setBy[name] = json.RawMessage(value), machine
	}
}

// displace deletes the entry of the machine at an address, so that it does not reappear when its successor moves. All copies of the
// directory derive the same deletion, and any later entry of that machine wins over it.
func (d *Directory) displace(address string) {
	if older, ok := d.machineAt(address); ok {
		key := machinePrefix + older.ID.String()
		d.entries[key] = poolstate.Entry{Stamp: d.entries[key].Stamp + 1}
		d.Machines = slices.DeleteFunc(d.Machines, func(m Machine) bool { return m == older })
	}
}

func (d *Directory) isDisplaced(id peer.ID) bool {
	e, ok := d.entries[machinePrefix+id.String()]
	return ok && e.Value == ""
}

func (d *Directory) machineAt(address string) (Machine, bool) {
	i := slices.IndexFunc(d.Machines, func(m Machine) bool { return m.Address == address })
	if i < 0 {
		return Machine{}, false
	}
	return d.Machines[i], true
}

// hasPeers reports whether the pool has ever had a second machine.
func (d *Directory) hasPeers() bool {
	machines := 0
	for key := range d.entries {
		if strings.HasPrefix(key, machinePrefix) {
			machines++
		}
	}
	return machines > 1
}

// with returns a directory that also has the given entries. If they replace the token, it keeps the old one as a retired token.
func (d *Directory) with(entries poolstate.Set) (*Directory, error) {
	merged := d.entries.Merge(entries)
	if current := d.entries[tokenKey]; merged[tokenKey].Stamp > current.Stamp {
		merged = merged.Merge(poolstate.Set{fmt.Sprint(retiredPrefix, current.Stamp%maxRetired): current})
	}
	return parseDirectory(merged)
}

// Replaced returns a channel that is closed when there is a newer version of the directory.
func (d *Directory) Replaced() <-chan struct{} { return d.replaced }

// Machine returns the machine with the given ID.
func (d *Directory) Machine(id peer.ID) (Machine, bool) {
	i, found := slices.BinarySearchFunc(d.Machines, id, func(m Machine, id peer.ID) int { return cmp.Compare(m.ID, id) })
	if !found {
		return Machine{}, false
	}
	return d.Machines[i], true
}

// Indexers returns what a pool file would list, including the machines that have not been restored yet.
func (d *Directory) Indexers() (members []admin.PoolMember) {
	for _, m := range slices.Concat(d.Machines, d.placeholders()) {
		if m.Indexer {
			members = append(members, m.PoolMember())
		}
	}
	return members
}

// AssignerMachines returns the machines that run an assigner, the primary first.
func (d *Directory) AssignerMachines() (machines []Machine) {
	for _, id := range []peer.ID{d.Assigners.Primary, d.Assigners.Standby} {
		if m, ok := d.Machine(id); ok {
			machines = append(machines, m)
		}
	}
	return machines
}

// others returns all machines except one.
func (d *Directory) others(self peer.ID) []Machine {
	return slices.DeleteFunc(slices.Clone(d.Machines), func(m Machine) bool { return m.ID == self })
}

// entry returns an entry that wins over all entries of d, whatever the clocks say.
func (d *Directory) entry(value string) poolstate.Entry {
	stamp := uint64(max(time.Now().UnixMilli(), 1))
	for _, e := range d.entries {
		stamp = max(stamp, e.Stamp+1)
	}
	return poolstate.Entry{Stamp: stamp, Value: value}
}

// jsonEntry is like entry, for a value that can be encoded as JSON.
func (d *Directory) jsonEntry(value any) poolstate.Entry {
	encoded, _ := json.Marshal(value) // callers pass only structs of this package
	return d.entry(string(encoded))
}

// registration returns the changes that make the directory list a machine with exactly the given settings.
func (d *Directory) registration(self Machine, settings map[string]json.RawMessage) poolstate.Set {
	changes := make(poolstate.Set)
	if listed, _ := d.Machine(self.ID); listed != self {
		changes[machinePrefix+self.ID.String()] = d.jsonEntry(self)
	}
	suffix := " " + self.ID.String()
	for key := range d.entries.Values(settingPrefix) {
		if name, own := strings.CutSuffix(strings.TrimPrefix(key, settingPrefix), suffix); own && settings[name] == nil {
			changes[key] = d.entry("")
		}
	}
	for name, value := range settings {
		if key := settingPrefix + name + suffix; d.entries[key].Value != string(value) {
			changes[key] = d.entry(string(value))
		}
	}
	return changes
}

// tokenEntries returns the change that installs a token, unless the directory has a newer one.
func tokenEntries(t token) poolstate.Set {
	return poolstate.Set{tokenKey: {Stamp: uint64(t.Generation), Value: t.text()}}
}
