package sim

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner"
)

// This file has the steps in which an operator changes the pool.

// logResult logs the result of a command, and reports whether it succeeded.
func (w *world) logResult(result any, err error) bool {
	if err != nil {
		result = err
	}
	w.log.printf("", "%v", result)
	return err == nil
}

// operatorStep sends a command to an assigner, which may refuse it. The step does nothing if the assigner does not respond. It returns
// false if the command is unknown.
func (w *world) operatorStep(at *machine, command string, args []string) bool {
	c := at.operator()
	ctx, cancel := context.WithTimeout(w.ctx, time.Second)
	defer cancel()
	if _, err := c.Intents(ctx); err != nil {
		return true
	}
	var wish assigner.Wish
	switch command {
	case "add", "clone":
		w.addIndexer(c, args[0], w.existing(args[1]))
		w.machine(args[0]).noteAddition(at)
	case "join":
		w.joinWithContent(c, args[0], w.publisher(args[1]), args[2] == "frozen")
		w.machine(args[0]).noteAddition(at)
	case "upgrade":
		w.upgrade(c)
	case "clean":
		w.logResult(c.Clean(w.ctx, false, wish))
	case "deny":
		p := w.publisher(args[0])
		w.locked(func() { p.blocked = true })
		w.logResult(c.SetAllowed(w.ctx, p.id, false, wish))
	case "block", "delete", "evict":
		w.blockInPool(c, w.publisher(args[0]), command)
	case "allow":
		w.unblock(w.publisher(args[0]))
	case "delegate":
		w.logResult(c.ChangeProvider(w.ctx, w.publisher(args[0]).id, command, []peer.ID{w.publisher(args[1]).id}, wish))
	case "undelegate":
		w.logResult(c.ChangeProvider(w.ctx, w.publisher(args[0]).id, command, nil, wish))
	case "name":
		w.logResult(c.SetName(w.ctx, w.publisher(args[0]).id, args[0], wish))
	case "rebalance":
		w.logResult(c.SetRebalance(w.ctx, args[0] == "on", wish))
	case "pin":
		var urls []string
		for _, name := range args[1:] {
			if m := w.existing(name); m != nil {
				urls = append(urls, m.url(adminPort))
			}
		}
		w.logResult(c.Pin(w.ctx, w.publisher(args[0]).id, urls, wish))
	case "task":
		w.changeTask(c, args[0])
	case "discard":
		if m := w.existing(args[1]); m != nil {
			w.logResult(c.Discard(w.ctx, w.publisher(args[0]).id, m.url(adminPort), false, wish))
		}
	case "replication":
		p, n := w.publisher(args[0]), w.number(args[1])
		if w.logResult(c.SetReplication(w.ctx, p.id, n, wish)) {
			w.locked(func() { p.replicas = n })
		}
	case "move":
		if from, to := w.existing(args[1]), w.existing(args[2]); from != nil && to != nil {
			p := w.publisher(args[0])
			if w.logResult(c.Move(w.ctx, p.id, from.url(adminPort), to.url(adminPort), wish)) {
				time.Sleep(10 * time.Second)
				w.logResult(c.Pin(w.ctx, p.id, nil, wish))
			}
		}
	default:
		m := w.existing(args[0])
		return m == nil || !m.member || w.memberCommand(c, command, m)
	}
	return true
}

// addIndexer starts a new indexer and adds it to the pool. If original is not nil, the new indexer is a clone, with the disk and the
// identity of that machine.
func (w *world) addIndexer(c *assigner.Client, name string, original *machine) {
	m := w.machine(name)
	if m.member {
		return
	}
	if original != nil {
		m.image, m.key, m.id = original.currentImage(), original.key, original.id
		w.locked(func() {
			m.cloneOf, m.damaged, m.damagedFiles = original, original.damaged, slices.Clone(original.damagedFiles)
		})
	}
	m.start()
	if w.logResult(c.Add(w.ctx, admin.PoolLine{PoolMember: m.poolMember()}, assigner.Wish{})) {
		w.locked(func() { m.member = true })
	} else {
		m.crash()
	}
}

// noteAddition records which assigner has added an indexer to the pool.
func (m *machine) noteAddition(by *machine) {
	m.w.locked(func() {
		if m.member && m.addition.machine == nil {
			m.addition = witness{by, time.Now()}
		}
	})
}

// remove removes a member, and reports whether the command is in effect. It is even after an error, if no indexer could store it.
func (w *world) remove(c *assigner.Client, url string) bool {
	result, err := c.Remove(w.ctx, url, false, assigner.Wish{})
	return w.logResult(result, err) || strings.Contains(err.Error(), "it is in effect at this assigner")
}

func (w *world) memberCommand(c *assigner.Client, command string, m *machine) bool {
	var wish assigner.Wish
	url := m.url(adminPort)
	switch command {
	case "drain":
		if w.canSpare(m) && w.logResult(c.Drain(w.ctx, url, wish)) {
			w.locked(func() { m.draining = true })
		}
	case "undrain":
		if w.logResult(c.Undrain(w.ctx, url, wish)) {
			w.locked(func() { m.draining = false })
		}
	case "remove":
		if w.canSpare(m) && w.remove(c, url) {
			w.locked(func() {
				if w.isImpaired(m) { // removing an impaired indexer gives up the content that only it has
					w.excuseOnlyCopies(m)
				}
				m.member = false
			})
			time.Sleep(10 * time.Second) // the manual says to wait before stopping a removed indexer
			m.crash()
		}
	case "freeze":
		m.filled = false
		w.logResult(c.Freeze(w.ctx, url, wish))
	case "exempt", "include":
		w.logResult(c.SetExempt(w.ctx, url, command == "exempt", wish))
	case "reindex":
		w.logResult(c.Reindex(w.ctx, assigner.ReindexSettings{BackWithin: time.Minute}, []string{url}, wish))
	case "unfreeze":
		w.logResult(c.Unfreeze(w.ctx, url, wish))
	default:
		return false
	}
	return true
}

// canSpare reports whether the pool has enough indexers for all replicas without m.
func (w *world) canSpare(m *machine) bool {
	others := 0
	for _, other := range w.machines {
		if other != m && other.member && !other.draining && other.cloneOf == nil {
			others++
		}
	}
	return others >= w.shape.replicas && !slices.ContainsFunc(w.publishers, func(p *publisher) bool { return p.replicas > others })
}

// updatePoolFile writes the pool file, if the pool has one. The file lists the pool's initial indexers, except those that an "unlist"
// step has removed.
func (w *world) updatePoolFile() {
	if !w.shape.poolFile {
		return
	}
	var names []string
	for _, m := range w.machines[:w.shape.indexers] {
		if !m.unlisted {
			names = append(names, m.name)
		}
	}
	if len(names) > 0 { // an assigner rejects an empty file
		w.poolFile = w.writePoolFile(names...)
	}
}

// joinWithContent runs a new indexer standalone, optionally freezes it, and then adds it to the pool. By then the indexer has two
// chains. One belongs to the publisher in shared, which the pool may also know. The other belongs to a new publisher that the pool can
// discover only through this indexer.
func (w *world) joinWithContent(c *assigner.Client, name string, shared *publisher, frozen bool) {
	m := w.machine(name)
	if m.member {
		return
	}
	m.configureIndexer = standalone
	m.start()
	own := w.publisher(fmt.Sprint("p-", name))
	own.add(3)
	own.withdraw(own.add(3))
	for _, p := range []*publisher{own, shared} {
		if p.host != nil && len(p.chain) > 0 && !p.blocked {
			w.logResult("announced "+p.name, p.announceTo(m))
		}
	}
	time.Sleep(5 * time.Second)
	if frozen {
		w.logResult("frozen", m.admin().Freeze(w.ctx))
	}
	m.stop()
	m.configureIndexer = nil
	w.addIndexer(c, name, nil)
	if !m.member {
		own.announce()
	}
}

// upgrade runs a rolling upgrade of all indexers, and restarts each one when the assigner allows it. If the assigner allows no restart
// for a minute, upgrade ends the task, as an operator would.
func (w *world) upgrade(c *assigner.Client) {
	settings := assigner.UpgradeSettings{
		MaxDown:    "1",
		MinCopies:  min(w.shape.replicas-1, 1),
		DownFor:    30 * time.Second,
		BackWithin: time.Minute,
	}
	if !w.logResult(c.Upgrade(w.ctx, settings, nil, assigner.Wish{})) {
		return
	}
	const patience = time.Minute
	restarted := make(map[*machine]bool)
	for progress := time.Now(); ; time.Sleep(time.Second) {
		page, err := c.Tasks(w.ctx)
		running := slices.IndexFunc(page.Tasks, func(t assigner.Task) bool {
			return t.Kind == assigner.TaskUpgrade && t.State != assigner.TaskDone && t.State != assigner.TaskEnded
		})
		if err != nil || running < 0 {
			return
		}
		task := page.Tasks[running]
		if time.Since(progress) > patience {
			w.logResult(c.ChangeTask(w.ctx, task.ID, "end", "", assigner.Wish{}))
			return
		}
		for _, m := range w.running(indexerKind) {
			isReady := func(s assigner.TaskStep) bool { return s.Indexer == m.id && s.State == assigner.StepReady }
			if m.cloneOf == nil && !restarted[m] && slices.ContainsFunc(task.Steps, isReady) {
				w.log.printf("", "restarting %s", m)
				m.stop()
				m.start()
				restarted[m] = true
				progress = time.Now()
			}
		}
	}
}
