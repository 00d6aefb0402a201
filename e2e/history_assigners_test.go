package e2e

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/assigner"
)

// agreeWithin is how long two running assigners may disagree about members and intents on a loaded machine.
const agreeWithin = 30 * time.Second

// worldAssigner is the primary assigner or its standby. Each has a directory of its own, and both read the same pool file.
type worldAssigner struct {
	pool
	name string
	hung bool // by SIGSTOP
	// lostFiles is true from the loss of its files until it starts again.
	lostFiles bool
	// stranded is true if it started without its files while the pool file named no indexer that still exists. It cannot find
	// the pool, and the other assigner has to do all the work.
	stranded bool
}

func (a *worldAssigner) up() bool { return a.assigner.running() && !a.hung && !a.stranded }

// addAssigner starts the primary or, on the second call, the standby.
func (w *world) addAssigner(name string) {
	a := &worldAssigner{name: name, pool: pool{dir: filepath.Join(w.dir, name), file: w.file}}
	if err := os.Mkdir(a.dir, 0o700); err != nil {
		w.Fatal(err)
	}
	flags := []string{
		"--listen-admin", freeAddr(w.trial), "--grace", w.shape.grace.String(), "--replication", strconv.Itoa(w.shape.replicas),
		"--intents", filepath.Join(a.dir, "intents"), "--journal", filepath.Join(a.dir, "journal"),
	}
	if len(w.assigners) > 0 {
		flags = append(flags, "--standby-for", w.assigners[0].announce)
	}
	a.startAssigner(w.trial, freeAddr(w.trial), flags...)
	w.assigners = append(w.assigners, a)
}

// assignerNamed returns nil if the pool has no such assigner.
func (w *world) assignerNamed(name string) *worldAssigner {
	for _, a := range w.assigners {
		if a.name == name {
			return a
		}
	}
	return nil
}

// assignersUp returns the assigners that respond, the primary first. Between steps there is at least one.
func (w *world) assignersUp() []*worldAssigner {
	return slices.DeleteFunc(slices.Clone(w.assigners), func(a *worldAssigner) bool { return !a.up() })
}

// active returns the assigner that is active, or will be within seconds.
func (w *world) active() *worldAssigner { return w.assignersUp()[0] }

// operated returns the assigner to which the operator sends commands.
func (w *world) operated() *worldAssigner {
	if w.preferred != nil && w.preferred.up() {
		return w.preferred
	}
	return w.active()
}

func (w *world) clientOf(a *worldAssigner) *assigner.Client {
	c, err := assigner.NewClient(a.admin, client, "")
	if err != nil {
		w.Fatal(err)
	}
	return c
}

// endAssigner stops, kills or hangs an assigner, or loses it with its files. If no other assigner is up, the other one returns
// afterwards, so that the two were never up together. A pool's only assigner is restarted.
func (w *world) endAssigner(a *worldAssigner, how string) string {
	if a == nil || !a.up() {
		return "-"
	}
	alone := len(w.assignersUp()) == 1
	successor := w.assigners[(slices.Index(w.assigners, a)+1)%len(w.assigners)]
	if alone && (how == "lose" || successor != a) {
		// The successor can learn of added members only from the pool map, so it needs one listed indexer.
		if !w.hasListedIndexer() {
			return "-"
		}
		if w.unreplicatedIntents {
			clear(w.intents)
		}
	}
	switch how {
	case "stop":
		a.assigner.stop()
	case "hang":
		a.assigner.signal(syscall.SIGSTOP)
		a.hung = true
	case "lose":
		a.assigner.kill()
		w.removeFiles(a)
		a.lostFiles = true
	default:
		a.assigner.kill()
	}
	if w.sharer != nil && (how == "lose" || successor != a) {
		w.sharer.unheard = true
	}
	if alone {
		w.resumeAssigner(successor)
	}
	w.calm = time.Now()
	return ""
}

// removeFiles deletes everything that an assigner has stored, including its identity. The log stays.
func (w *world) removeFiles(a *worldAssigner) {
	entries, err := os.ReadDir(a.dir)
	if err != nil {
		w.Fatal(err)
	}
	for _, entry := range entries {
		path := filepath.Join(a.dir, entry.Name())
		if path == a.assigner.stderr {
			continue
		}
		if err := os.RemoveAll(path); err != nil {
			w.Fatal(err)
		}
	}
}

// resumeAssigner brings back an assigner that is down or hung.
func (w *world) resumeAssigner(a *worldAssigner) string {
	switch {
	case a == nil || a.up():
		return "-"
	case a.hung:
		a.assigner.signal(syscall.SIGCONT)
		a.hung = false
	case a.stranded:
		a.stranded = !w.hasListedIndexer()
	default:
		a.restartAssigner(w.trial)
		a.stranded = a.lostFiles && !w.hasListedIndexer()
		a.lostFiles = false
	}
	w.calm = time.Now()
	return ""
}

// rescueStranded adds a running member to the pool file if an assigner needs that to find the pool (doc/manual/recovery.md,
// "Replace a lost assigner").
func (w *world) rescueStranded() {
	for _, a := range w.assigners {
		for _, ix := range w.responding() {
			if a.stranded && !ix.reference && !w.hasListedIndexer() {
				writePoolLines(w.trial, w.dir, append(w.listed(), poolLine(ix.indexer))...)
				ix.listedLater = true
			}
		}
		if a.stranded {
			w.resumeAssigner(a)
		}
	}
}

// An intent names one thing that operators can ask for: the command, and the peer ID of its indexer or publisher.
type intent struct{ command, subject string }

// noteCommand records in the model what a pool command has asked for. A command that failed may or may not have taken effect.
func (w *world) noteCommand(args []string, ok bool) {
	var key intent
	var value string
	switch args[0] {
	case "drain":
		key, value = intent{"drain", args[1]}, "true"
	case "undrain":
		key, value = intent{"drain", args[1]}, "false"
	case "replication", "assign":
		key, value = intent{args[0], args[1]}, strings.Join(args[2:], ",")
	default:
		return
	}
	delete(w.intents, key)
	if ok {
		w.intents[key] = value
	}
	if !slices.ContainsFunc(w.responding(), func(ix *worldIndexer) bool { return !ix.reference }) {
		w.unreplicatedIntents = true
	}
}

// compareIntents returns an error for each accepted command that the intents do not reflect. It ignores commands about indexers
// that have left the pool.
func (w *world) compareIntents(in assigner.Intents) error {
	isMember := func(id string) bool {
		for _, ix := range w.members {
			if ix.ID == id && !ix.removed && !ix.lost {
				return true
			}
		}
		return false
	}
	var errs []error
	for key, want := range w.intents {
		id, err := peer.Decode(key.subject)
		if err != nil {
			w.Fatal(err)
		}
		got := ""
		switch key.command {
		case "drain":
			if !isMember(key.subject) {
				continue
			}
			got = strconv.FormatBool(in.Drained(id))
		case "replication":
			got = strconv.Itoa(in.CopiesOf(id, 0))
		case "assign":
			if want != "" && !isMember(want) {
				continue
			}
			for _, pinned := range in.PinnedTo(id) {
				got += pinned.String()
			}
		}
		if got != want {
			errs = append(errs, fmt.Errorf("%s %s is %q, want %q", key.command, key.subject, got, want))
		}
	}
	return errors.Join(errs...)
}

// compareMembers returns an error for each indexer that an assigner lists although it was removed, or does not list although it
// was added. A removed indexer stays in the list as lost while others lack its content.
func (w *world) compareMembers(members []assigner.Member) error {
	var errs []error
	for name, ix := range w.members {
		listed := slices.ContainsFunc(members, func(m assigner.Member) bool {
			return m.Admin == ix.Admin && !(ix.removed && m.State == assigner.StateLost)
		})
		if listed == ix.removed {
			errs = append(errs, fmt.Errorf("%s at %s: listed is %v, but removed is %v", name, ix.Admin, listed, ix.removed))
		}
	}
	return errors.Join(errs...)
}

// assignersAgree returns an error unless the assigners that are up have the same members and intents, these are what the operator
// asked for at either of them, and only the first is active.
func (w *world) assignersAgree() error {
	var errs []error
	var views []string
	for n, a := range w.assignersUp() {
		c := w.clientOf(a)
		page, err := c.Pool(w.Context())
		if err != nil {
			return err
		}
		intents, err := c.Intents(w.Context())
		if err != nil {
			return err
		}
		if page.Passive != (n > 0) {
			errs = append(errs, fmt.Errorf("the %s: Passive is %v", a.name, page.Passive))
		}
		if err := errors.Join(w.compareMembers(page.Members), w.compareIntents(intents.Intents)); err != nil {
			errs = append(errs, fmt.Errorf("the %s: %w", a.name, err))
		}
		var members []string
		for _, m := range page.Members {
			members = append(members, m.Admin)
		}
		slices.Sort(members)
		text, err := json.Marshal(intents.Intents)
		if err != nil {
			return err
		}
		views = append(views, fmt.Sprintf("members %v and intents %s", slices.Compact(members), text))
	}
	if len(views) == 2 && views[0] != views[1] {
		errs = append(errs, fmt.Errorf("the primary has %s\nthe standby has %s", views[0], views[1]))
	}
	return errors.Join(errs...)
}
