package sim

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing/synctest"
	"time"

	"github.com/ipfs/go-cid"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner"
	"github.com/signpost-index/signpost/e2e/internal/simdisk"
	"github.com/signpost-index/signpost/e2e/internal/simnet"
	"github.com/signpost-index/signpost/internal/serve/membership"
)

// do performs steps, which the package comment describes. A step that does not apply in the current state does nothing, so a script
// remains valid when any of its steps are removed.
func (w *world) do(text string) {
	w.t.Helper()
	for _, step := range splitSteps(text) {
		step = w.resolveMembers(step)
		w.log.printf(">>>", "%s", step)
		w.wakeClients()
		w.locked(func() {
			w.steps++
			w.noteRejections()
			w.noteFaults()
			for _, m := range w.machines {
				if m.member && w.isImpaired(m) {
					m.impaired = time.Now()
				}
				if m.runs(frontendKind) && w.isCutOff(m) {
					m.cutOff = time.Now()
				}
			}
		})
		words := append(strings.Fields(step), "", "", "")
		if !w.dispatch(words[0], words[1], words[2:]) {
			w.t.Fatalf("unknown step %q", step)
		}
		w.locked(w.noteContacts)
		w.previousStep = step
	}
}

// memberPrefix starts a name that stands for any member, such as "any7".
const memberPrefix = "any"

var memberPattern = regexp.MustCompile(`\b` + memberPrefix + `\d+\b`)

// resolveMembers replaces each such name in a step with that of a machine. The first use of a name selects the member whose index is
// its number, modulo the size of the pool. Later uses select the same machine.
func (w *world) resolveMembers(step string) string {
	return memberPattern.ReplaceAllStringFunc(step, func(name string) string {
		if w.selected[name] == nil {
			members := w.members()
			w.selected[name] = members[w.number(strings.TrimPrefix(name, memberPrefix))%len(members)]
		}
		return w.selected[name].name
	})
}

// dispatch performs one step of a script. It returns false if the step is not recognized.
func (w *world) dispatch(verb, subject string, args []string) bool {
	switch {
	case verb == "wait":
		time.Sleep(w.duration(subject))
	case verb == "idle":
		w.idle(w.duration(subject))
	case verb == "heal":
		w.heal()
	case verb == "settle":
		w.settle()
	case verb == "backup":
		w.backUp()
	case verb == "restore-pool":
		w.restorePool(w.duration(subject))
	case verb == "serving":
		w.checkServing()
	case verb == "grow":
		w.grow()
	case verb == "audit":
		w.audit()
	case verb == "add":
		w.addMachine(w.number(cmp.Or(subject, "0")), args[0])
	case verb == "usage":
		w.locked(func() { w.log.printf("", "the indexers are:\n%s", w.describeIndexers()) })
	case subject == "":
		return false
	case verb == "replace":
		return w.replace(w.existing(subject), args[0])
	case verb == "retire" && w.shape.hasCapacity():
		if m := w.existing(subject); m != nil {
			w.retire(m)
		}
	case verb == "at" && subject == "primary":
		return w.dispatch(verb, w.primary().name, args)
	case subject == "all":
		for _, m := range w.members() {
			if !w.dispatch(verb, m.name, args) {
				return false
			}
		}
	case subject[0] == serveKind:
		return w.serveStep(verb, w.machine(subject), args)
	case subject[0] == 'p':
		return w.publisherStep(verb, w.publisher(subject), args)
	case subject[0] == 'z':
		return w.groupStep(verb, w.inZone(subject), args)
	case subject[0] == 'm':
		return w.groupStep(verb, w.onHost(subject), args)
	case w.existing(subject) == nil:
	case verb == "at":
		return w.operatorStep(w.machine(subject), args[0], args[1:])
	default:
		return w.machineStep(verb, w.machine(subject), args)
	}
	return true
}

func (w *world) duration(text string) time.Duration {
	d, err := time.ParseDuration(text)
	w.must(err)
	return d
}

func (w *world) number(text string) int {
	n, err := strconv.Atoi(text)
	w.must(err)
	return n
}

// idle lets a long time pass with only the indexers running, because the polls of the other daemons cost far more CPU.
func (w *world) idle(d time.Duration) {
	others := slices.Concat(w.running(assignerKind), w.running(frontendKind))
	for _, m := range others {
		m.stop()
	}
	time.Sleep(d)
	for _, m := range others {
		m.start()
	}
}

// fromEnd returns the element n places before the last one, wrapping around, or nil if the list is empty.
func fromEnd[T any](list []*T, n int) *T {
	if len(list) == 0 {
		return nil
	}
	return list[len(list)-1-n%len(list)]
}

func (w *world) publisherStep(verb string, p *publisher, args []string) bool {
	if p.host == nil && !slices.Contains([]string{"revive", "leave", "block", "skip", "resync"}, verb) {
		return true
	}
	switch verb {
	case "publish":
		for range w.number(args[0]) {
			p.add(w.number(cmp.Or(args[1], "3")))
		}
		p.announce()
	case "extend":
		if r := fromEnd(p.live(), w.number(args[0])); r != nil {
			p.addToContextOf(r, w.number(cmp.Or(args[1], "3")))
			p.announce()
		}
	case "reuse":
		if r := fromEnd(p.reusable(), w.number(args[0])); r != nil {
			p.addToContextOf(r, 3)
			p.announce()
		}
	case "share":
		p.addOnBehalfOf(w.publisher(args[0]))
		p.announce()
	case "stream":
		p.stream(w.duration(args[0]))
	case "withdraw":
		if r := fromEnd(p.live(), w.number(args[0])); r != nil {
			p.withdraw(r)
			p.announce()
		}
	case "turnover":
		for range w.number(args[0]) {
			p.turnOver(w.number(cmp.Or(args[1], "0")))
		}
		p.announce()
	case "shrink":
		live := p.live()
		for _, r := range live[:min(w.number(args[0]), len(live))] {
			if r.removal == nil { // several records can share a context
				p.withdraw(r)
			}
		}
		p.announce()
	case "update":
		if r := fromEnd(p.live(), w.number(args[0])); r != nil {
			p.update(r)
			p.announce()
		}
	case "fork":
		p.fork(w.number(args[0]))
	case "mute", "unmute":
		p.muted = verb == "mute"
		p.announce()
	case "die":
		p.stop()
	case "revive":
		p.revive()
	case "leave":
		goal, ok := map[string]expiry{"": forgotten, "hidden": hidden}[args[0]]
		if !ok {
			return false
		}
		w.leave(p, goal)
	case "move":
		p.stop()
		w.locked(func() { p.addr = p.addr.Next() })
		p.start()
		p.announce()
	case "slow":
		delay := w.duration(args[0])
		w.locked(func() { p.delay = delay })
	case "lose-ad":
		if args[0] == "first" {
			args[0] = fmt.Sprint(len(p.chain) - 1)
		}
		if a := fromEnd(p.chain, w.number(args[0])); a != nil {
			p.restrict(a.cid, w.existing(args[1]))
		}
	case "lose-entries":
		if r := fromEnd(p.live(), w.number(args[0])); r != nil {
			p.restrict(r.entries, w.existing(args[1]))
		}
	case "block":
		w.locked(func() { p.blocked = true })
		for _, m := range w.running(indexerKind) {
			w.logResult(m, m.admin().Block(w.ctx, p.id))
		}
	case "expire":
		w.expire(p)
	case "resync":
		w.resync(p)
	case "requeue":
		if a := fromEnd(p.chain, w.number(args[0])); a != nil {
			w.requeue(a)
		}
	case "skip":
		w.skipUnavailable(p)
	default:
		return false
	}
	return true
}

// restrict makes the publisher serve a block only to the given indexer, or to nobody if that argument is nil.
func (p *publisher) restrict(block cid.Cid, except *machine) {
	p.w.mu.Lock()
	defer p.w.mu.Unlock()
	p.only[block] = netip.Addr{}
	if except != nil {
		p.only[block] = except.addr
	}
}

// fork forgets the newest advertisements, as after a restore from a backup, and publishes another one.
func (p *publisher) fork(forgotten int) {
	p.w.locked(func() {
		kept := max(len(p.chain)-forgotten, 0)
		for _, a := range p.chain[kept:] {
			p.blocks.Delete(a.cid)
			for _, r := range p.w.records {
				switch a {
				case r.update: // the record may have either metadata
					r.update = nil
				case r.removal: // it holds until a resync, if the reader has seen it
					r.unspecified, r.deleted, r.resynced = true, false, false
				}
			}
		}
		p.chain = slices.Clip(p.chain[:kept])
	})
	p.add(3)
	p.announce()
}

// skipUnavailable tells each indexer to skip the advertisements that the publisher does not serve to it.
func (w *world) skipUnavailable(p *publisher) {
	for _, m := range w.running(indexerKind) {
		for _, a := range p.chain {
			only, restricted := p.only[a.cid]
			if !restricted && a == a.record.added {
				only, restricted = p.only[a.record.entries]
			}
			if restricted && only != m.addr {
				w.logResult(m, m.admin().Skip(w.ctx, p.id, a.cid, "the publisher has lost it"))
			}
		}
	}
}

// unblock allows a publisher everywhere. The publisher then announces again, because its earlier announces were refused.
func (w *world) unblock(p *publisher) {
	_, err := w.primary().operator().SetAllowed(w.ctx, p.id, true, assigner.Wish{})
	err = errors.Join(err, w.allowInPool(p))
	for _, m := range w.running(indexerKind) {
		err = errors.Join(err, m.admin().Allow(w.ctx, p.id))
	}
	w.logResult("allow "+p.name, err)
	p.announce()
	time.Sleep(noticeWithin) // wait for the lookups that began while the publisher was blocked
	w.locked(func() { p.blocked = err != nil })
}

func (w *world) machineStep(verb string, m *machine, args []string) bool {
	if m.runs(indexerKind) && !m.member {
		return true
	}
	switch verb {
	case "crash":
		m.crash()
	case "stop":
		m.stop()
	case "start":
		m.start()
	case "hang":
		m.setHung(true)
	case "resume":
		m.setHung(false)
	case "probe":
		w.probe(m)
	case "get":
		url, client := m.adminEndpoint(membership.Admin)
		resp, err := getWith(client, url+args[0])
		w.logResult(string(resp.body), err)
	case "cut":
		w.cut(m, args[0])
	case "mend":
		w.net.SetOffline(m.addr, false)
		w.net.Mend(func(l simnet.Link) bool { return l.From == m.addr || l.To == m.addr })
	case "disk":
		m.setDisk(simdisk.State(args[0]))
	case "fill":
		m.fill(w.duration(args[0]), simdisk.State(cmp.Or(args[1], string(simdisk.NearlyFull))))
	case "flip":
		m.damageTable(args[0], (*simdisk.Disk).FlipBit)
	case "unreadable":
		m.damageTable(args[0], (*simdisk.Disk).FailReads)
	case "unlist", "list":
		w.locked(func() { m.unlisted = verb == "unlist" })
		w.updatePoolFile()
	case "check":
		m.runJob(admin.JobCheck)
	case "compact":
		m.runJob(admin.JobCompact)
	case "reindex":
		w.logResult(m.admin().Reindex(w.ctx))
	case "freeze":
		m.filled = false
		w.logResult("frozen", m.admin().Freeze(w.ctx))
	case "unfreeze":
		w.logResult("unfrozen", m.admin().Unfreeze(w.ctx))
	case "repair":
		m.repair()
	case "snapshot":
		m.snapshot = m.currentImage()
		m.blockedInSnapshot = slices.DeleteFunc(slices.Clone(w.publishers), func(p *publisher) bool { return !p.blocked })
	case "rollback", "restore":
		m.revert(verb == "restore")
	case "wipe":
		m.wipe()
	default:
		return false
	}
	return true
}

// wipe starts the machine with an empty disk and a new identity.
func (m *machine) wipe() {
	w := m.w
	m.replaceDisk(nil)
	m.snapshot = nil
	w.locked(func() {
		m.draining = false // the wiped indexer has a new identity, so the drain of the old one no longer applies
		m.damaged = false
		m.emptied = m.kind() == serveKind
	})
	m.key, m.id = w.identity(fmt.Sprint(m.name, ".", w.steps, ".", elapsed()))
	m.start()
	w.announceAll()
}

// announceAll makes all publishers announce again after a disk was destroyed. The pool may have lost their last announces, and would
// otherwise discover the new heads only with the daily poll, if at all.
func (w *world) announceAll() {
	for _, p := range w.publishers {
		p.announce()
	}
}

func (w *world) cut(m *machine, target string) {
	switch other := w.existing(target); {
	case target == "all":
		w.net.Cut(simnet.Link{From: m.addr})
		w.net.Cut(simnet.Link{To: m.addr})
	case target == "publishers":
		for _, p := range w.publishers {
			w.net.Cut(simnet.Link{From: m.addr, To: p.addr})
		}
	case other != nil && other != m:
		w.net.Cut(simnet.Link{From: m.addr, To: other.addr})
	}
}

func (m *machine) setDisk(state simdisk.State) {
	if m.proc != nil && m.proc.disk.State() != state {
		m.proc.disk.SetState(state)
		m.w.locked(func() {
			m.w.forgetVolatile()
			// A store drops its unsynced data when it recovers from a disk fault, which happens only after a backoff.
			m.w.volatile = time.Now().Add(time.Minute)
		})
	}
}

// fill lets another program use up the space on the disk for a while.
func (m *machine) fill(d time.Duration, state simdisk.State) {
	m.filled = true
	m.setDisk(state)
	m.w.locked(m.w.noteFaults)
	time.Sleep(d)
	m.setDisk(simdisk.Healthy)
}

// revert starts the indexer from its snapshot. The indexer is told that it was restored only if declared is true.
func (m *machine) revert(declared bool) {
	if m.snapshot == nil {
		return
	}
	image := maps.Clone(m.snapshot)
	if declared {
		image[restoredMarker] = nil
		m.restored = time.Now()
	}
	m.replaceDisk(image)
	m.w.locked(func() {
		for _, p := range m.blockedInSnapshot {
			p.blocked = true // the disk has the indexer's policy, so the operator must allow the publisher again
		}
	})
	m.start()
	m.w.announceAll()
}

// runJob runs a job on the indexer's store, and gives it time to finish.
func (m *machine) runJob(job admin.JobKind) {
	m.w.logResult(job, m.admin().StartJob(m.w.ctx, job))
	time.Sleep(2 * time.Second)
}

// damageTable writes the store's content to tables, and damages one of them.
func (m *machine) damageTable(subdir string, damage func(*simdisk.Disk, string, *rand.Rand) (string, error)) {
	if m.proc == nil {
		return
	}
	m.w.locked(m.noteContent) // before the compaction, so that the new tables are in no cache
	m.runJob(admin.JobCompact)
	synctest.Wait()
	file, err := damage(m.proc.disk, subdir, m.w.rng)
	m.w.must(err)
	m.w.log.printf("", "damaged %q", file)
	if file != "" {
		m.w.locked(func() {
			m.damaged = true
			m.damagedFiles = append(m.damagedFiles, file)
		})
	}
}

// repair follows the manual's procedure for a damaged index. If the indexer is frozen, or a publisher has moved away, the operator
// does not accept the loss of the content. The store then stays damaged until the pool repairs it, or its disk is replaced.
func (m *machine) repair() {
	w := m.w
	m.runJob(admin.JobCheck)
	m.runJob(admin.JobRepair)
	started, err := m.admin().Reindex(w.ctx)
	w.logResult(started, err)
	time.Sleep(time.Minute)
	if m.damaged && err == nil && started.PassedOver == 0 {
		w.locked(func() { w.excuseOnlyCopies(m) })
		w.logResult("mark-whole", m.admin().MarkWhole(w.ctx, true))
	}
}
