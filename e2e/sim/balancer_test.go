package sim

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/replicas/holdings"
)

// This file has the load balancer in front of a pool of signpost serve, and the clients that use it. The balancer chooses a machine for
// each request, which the client then sends itself.

// The health checks have the defaults of HAProxy.
const (
	checkInterval = 2 * time.Second
	checksToFall  = 3
	checksToRise  = 2
)

// passesHealthCheck reports whether the machine's /health returns 200 in time.
func (m *machine) passesHealthCheck() bool {
	ctx, cancel := context.WithTimeout(m.w.ctx, checkInterval)
	defer cancel()
	req, _ := http.NewRequestWithContext(ctx, http.MethodGet, m.url(findPort)+"/health", nil) // the URL is valid
	resp, err := m.w.client.Do(req)
	if err != nil {
		return false
	}
	defer resp.Body.Close()
	_, err = io.Copy(io.Discard, resp.Body)
	return err == nil && resp.StatusCode == http.StatusOK
}

// addBackend makes the load balancer check a machine until the simulation ends.
func (w *world) addBackend(m *machine) {
	w.tasks.Go(func() {
		contrary := 0 // the number of consecutive checks that disagree with m.balanced
		for wait.For(w.ctx, checkInterval) {
			passed := m.passesHealthCheck()
			contrary++
			switch {
			case passed == m.balanced:
				contrary = 0
			case passed && contrary == checksToRise, !passed && contrary == checksToFall:
				w.log.printf("", "the load balancer uses %s: %v", m, passed)
				w.locked(func() { m.balanced = passed })
				contrary = 0
			}
		}
	})
}

// backends returns the machines that the load balancer uses.
func (w *world) backends() []*machine {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(w.machines), func(m *machine) bool { return !m.balanced })
}

// balance calls request with the machine whose turn it is. Like HAProxy with "option redispatch", it tries the next one if the
// connection fails, but not after a response or a timeout.
func (w *world) balance(turn int, request func(*machine) error) error {
	err := errors.New("no machine passes /health")
	backends := w.backends()
	for i := range backends {
		m := backends[(turn+i)%len(backends)]
		if err = request(m); err == nil {
			return nil
		}
		err = fmt.Errorf("%s: %w", m, err)
		if failed, ok := errors.AsType[*url.Error](err); !ok || failed.Timeout() {
			break
		}
	}
	return err
}

// observeBalancer starts the background clients of a pool of signpost serve. They also check property 6.
func (w *world) observeBalancer() {
	w.repeat(nil, func(round int) {
		_ = w.balance(round, func(m *machine) error { // only lookups must succeed
			w.collectStatuses(m, findPort)
			w.collectProviders(m)
			return nil
		})
	})
	w.repeat(nil, func(round int) {
		w.tasks.Go(func() { // a machine that hangs must not delay the lookups at the others
			sent := time.Now()
			err := w.lookUpThroughBalancer(round)
			w.locked(func() {
				if err != nil && w.mustServe(sent) && w.ownerHasFilledDuringStop() {
					w.faultlessSince = time.Time{}
				}
				if err != nil && w.ctx.Err() == nil && w.mustServe(sent) {
					text := "a lookup has failed without a fault: " + err.Error()
					w.report(violation{property: plannedIsInvisible, text: text})
				}
			})
		})
	})
}

// mustServe reports whether property 6 applies to a lookup that was sent at the given time. The caller must hold world.mu.
func (w *world) mustServe(sent time.Time) bool {
	return !w.shape.overlapping && !w.faultlessSince.IsZero() && !sent.Before(w.faultlessSince)
}

// ownerHasFilledDuringStop reports whether a machine is stopped, and a full one owns a publisher or may still appear to in the reports of
// frontends. That is a fault in addition to the planned operation. Frontends cannot tell that the stopped machine ingests nothing, so
// they need a replica that still ingests. The caller must hold world.mu.
func (w *world) ownerHasFilledDuringStop() bool {
	if !slices.ContainsFunc(w.members(), func(m *machine) bool { return !m.hasOpenStore() }) {
		return false
	}
	return slices.ContainsFunc(w.usages(), func(u usage) bool {
		owns := func(p *publisher) bool {
			role, _ := u.machine.roleOf(p)
			return role.Role == admin.RoleOwner
		}
		isFull := u.node.Frozen && u.node.FrozenBy == admin.FrozenByQuota
		return isFull && (slices.ContainsFunc(w.publishers, owns) || time.Since(u.node.FrozenSince) < 2*holdings.PollEvery)
	})
}

// lookUpThroughBalancer looks up a sample of the records, and then as many unknown multihashes as there are machines. A miss needs
// the whole index, so it is the first lookup to fail. The error describes the answers that were not conclusive.
func (w *world) lookUpThroughBalancer(round int) error {
	err := w.balance(round, func(m *machine) error { return w.lookUpBatch(m, w.sample(round)).err })
	uncached := digest(time.Now().String())
	for turn := range w.backends() {
		err = errors.Join(err, w.balance(turn, func(m *machine) error {
			resp, err := w.get(m.url(findPort) + "/multihash/" + uncached.B58String())
			if err != nil || resp.status == http.StatusNotFound {
				return err
			}
			return fmt.Errorf("a miss returns %d: %s", resp.status, resp.body)
		}))
	}
	return err
}
