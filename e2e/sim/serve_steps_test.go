package sim

import (
	"fmt"
	"maps"
	"os"
	"slices"
	"time"

	"github.com/signpost-index/signpost/assigner"
	"github.com/signpost-index/signpost/e2e/internal/simnet"
	"github.com/signpost-index/signpost/internal/serve/membership"
	"github.com/signpost-index/signpost/internal/serve/node"
)

// This file has the steps for machines that run signpost serve.

// plannedSteps are the steps that must fail no lookup (property 6). Any other step on a machine is a fault.
var plannedSteps = []string{
	"join", "failed-join", "stop", "start", "ready", "restart", "reinstall", "retire", "rotate-token", "at", "get", "check",
}

// serveStep performs a step on one machine. It returns false if the step is not recognized.
func (w *world) serveStep(verb string, m *machine, args []string) bool {
	if isNew := verb == "join" || verb == "failed-join"; isNew == m.member {
		return true
	}
	if !slices.Contains(plannedSteps, verb) || verb == "stop" && !w.mayStop(m) || verb == "reinstall" && m.proc != nil {
		w.locked(func() { w.faultlessSince = time.Time{} })
	}
	switch verb {
	case "join":
		m.join()
	case "reinstall":
		m.replaceDisk(nil)
		m.join()
	case "failed-join":
		m.failToJoin()
	case "ready":
		m.awaitReady()
	case "restart":
		for _, verb := range []string{"stop", "start", "ready"} {
			w.wakeClients()
			w.serveStep(verb, m, nil)
		}
	case "retire":
		m.drainAndRemove()
	case "remove":
		m.removeDead()
	case "rotate-token":
		m.rotateToken()
	case "unmount":
		m.unmount()
	case "mount":
		m.mount()
	case "isolate":
		m.isolate()
	case "offline":
		m.crash()
		w.net.SetOffline(m.addr, true)
	case "renumber":
		m.crash()
		m.renumber()
	case "garble":
		m.garble(args[0])
	case "at":
		return w.operatorStep(m, args[0], args[1:])
	default:
		return w.machineStep(verb, m, args)
	}
	return true
}

// mayStop reports whether the manual allows a restart of m: the pool is replicated, and all other machines are ready.
func (w *world) mayStop(m *machine) bool {
	isUnready := func(other *machine) bool { return other != m && !other.passesHealthCheck() }
	return w.replicated && !slices.ContainsFunc(w.members(), isUnready)
}

// join adds a machine with an empty disk to the pool, and waits until it is ready.
func (m *machine) join() {
	if other := m.w.workingMember(m); other != nil {
		m.joinThrough(other)
		m.install()
		m.start()
		m.awaitReady()
	}
}

// failToJoin starts a new machine with other pool settings. It exits, because one of its ports is in use.
func (m *machine) failToJoin() {
	other := m.w.workingMember(m)
	if other == nil {
		return
	}
	m.flags = serveFlags{settings: node.Settings{Replication: 1, Grace: time.Hour}, busyPort: true}
	m.joinThrough(other)
	m.image = nil
	m.start()
	<-m.proc.exited
	m.crash()
	m.flags = serveFlags{}
}

// drainAndRemove drains a working machine, and removes it as soon as the pool allows that. The machine must then exit.
func (m *machine) drainAndRemove() {
	w := m.w
	other := w.workingMember(m)
	if other == nil || m.proc == nil || !w.canSpare(m) {
		return
	}
	operator, url := other.operator(), m.url(adminPort)
	if !m.await("drain it", func() (any, error) { return operator.Drain(w.ctx, url, assigner.Wish{}) }) {
		return
	}
	w.locked(func() { m.draining = true })
	if !m.await("finish its drain", func() (any, error) { return operator.Remove(w.ctx, url, true, assigner.Wish{}) }) {
		return
	}
	w.locked(func() { m.member = false })
	w.wakeClients()
	if result, err := operator.Remove(w.ctx, url, false, assigner.Wish{}); !w.logResult(result, err) {
		w.locked(func() { w.report(violation{property: recovers, machine: m, text: "cannot remove it: " + err.Error()}) })
	}
	select {
	case <-m.proc.exited:
	case <-time.After(time.Minute):
		w.locked(func() {
			w.report(violation{property: recovers, machine: m, text: "it does not exit after its removal"})
		})
	}
	m.crash()
}

// removeDead destroys a machine that is down, and removes it from the pool.
func (m *machine) removeDead() {
	w := m.w
	other := w.workingMember(m)
	if other == nil || m.proc != nil {
		return
	}
	m.replaceDisk(nil)
	w.announceAll()
	m.await("remove it", func() (any, error) { return other.operator().Remove(w.ctx, m.url(adminPort), false, assigner.Wish{}) })
	w.locked(func() { m.member = false })
}

// await repeats an operator's command about the machine until the pool accepts it. If the pool never does, await reports a violation
// and returns false.
func (m *machine) await(goal string, command func() (any, error)) bool {
	for start := time.Now(); ; time.Sleep(time.Second + time.Since(start)/5) {
		result, err := command()
		if m.w.logResult(result, err) {
			return true
		}
		if time.Since(start) > *recoverWithin {
			m.w.locked(func() {
				m.w.report(violation{property: recovers, machine: m, text: fmt.Sprintf("cannot %s: %v", goal, err)})
			})
			return false
		}
	}
}

// rotateToken runs signpost pool rotate-token on the machine or, if it is down, on another.
func (m *machine) rotateToken() {
	at := m
	if m.commandClient() == nil {
		at = m.w.workingMember(m)
	}
	if at != nil && m.w.logResult(at.commandClient().RotateToken(m.w.ctx)) {
		m.w.must(os.WriteFile(m.w.sharedTokenFile(), at.currentImage()[membership.TokenFile], 0o600))
	}
}

// unmount restarts the machine with an empty data directory, and keeps its disk for mount.
func (m *machine) unmount() {
	if m.unmounted != nil {
		return
	}
	m.crash()
	m.unmounted, m.image = m.image, nil
	m.w.locked(func() { m.emptied = true })
	m.start()
}

// mount restarts the machine with its own disk, which hides whatever it has stored since unmount.
func (m *machine) mount() {
	if m.unmounted == nil {
		return
	}
	m.replaceDisk(m.unmounted)
	m.unmounted = nil
	m.start()
	m.w.announceAll()
}

// rejoin acts as the operator of a machine that refuses to start after it has lost its disk, and gives it --join and the current token.
func (m *machine) rejoin() {
	refuses := false
	m.w.locked(func() { refuses = m.emptied && m.exit != nil })
	if other := m.w.workingMember(m); refuses && other != nil {
		m.w.log.printf("", "the operator makes %s join %s", m, other)
		m.w.locked(func() { m.emptied = false })
		m.joinThrough(other)
		m.start()
	}
}

// isolate drops all connections between the machine and the other members. Clients and publishers still reach it.
func (m *machine) isolate() {
	for _, other := range m.w.members() {
		if other != m {
			m.w.net.Cut(simnet.Link{From: m.addr, To: other.addr})
			m.w.net.Cut(simnet.Link{From: other.addr, To: m.addr})
		}
	}
}

// garble kills the machine, and overwrites a file in its data directory.
func (m *machine) garble(file string) {
	m.crash()
	if len(m.image) > 0 {
		m.image = maps.Clone(m.image)
		m.image[file] = []byte("\x00\x00\xff damaged\n")
	}
}
