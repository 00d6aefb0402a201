package membership

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"time"

	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/cluster/fetch"
)

// This file keeps this machine's own entries in the directory correct.

// unreachedAfter is how long no member must have used the listed address before the machine checks it.
const unreachedAfter = 10 * time.Second

var errNoWitness = errors.New("no other member responds; if they have all moved, give their new addresses with --join")

// Registered returns a channel that is closed when Run has published this machine's address and settings.
func (m *Member) Registered() <-chan struct{} { return m.registered }

// Proposed returns the directory as it will be when Run has published this machine's address and settings.
func (m *Member) Proposed() (*Directory, error) {
	d := m.Directory()
	if m.cfg.Listener == nil {
		return d, nil
	}
	return d.with(d.registration(m.Self(), m.cfg.Settings))
}

// enlist publishes this machine's entries once its indexer is serving. A start that fails must not change the pool, and lookups query
// a listed indexer immediately.
func (m *Member) enlist(ctx context.Context) error {
	if m.cfg.Listener == nil {
		close(m.registered)
		return nil
	}
	for m.cfg.Indexer && !(m.points[Find].IsMounted() && m.points[Admin].IsMounted()) {
		if !wait.For(ctx, time.Millisecond) {
			return nil
		}
	}
	changed, err := m.register(m.firstAddress)
	if err != nil {
		return err
	}
	if changed {
		_, err = m.publish(ctx, nil)
	}
	close(m.registered)
	return err
}

// register updates this machine's entries in memory. The address must be confirmed. If it is empty, the listed address stays.
func (m *Member) register(address string) (changed bool, err error) {
	m.moveMu.Lock()
	defer m.moveMu.Unlock()
	d := m.Directory()
	listed, ok := d.Machine(m.id)
	if address != "" {
		m.setAddress(address)
	} else if !ok || listed.Address != m.Self().Address {
		return false, nil // another machine has taken this one's address or identity
	}
	changes := d.registration(m.Self(), m.cfg.Settings)
	return len(changes) > 0, m.merge(changes)
}

// runRegistration publishes changes of this machine's address and abilities until ctx ends.
func (m *Member) runRegistration(ctx context.Context) error {
	if m.cfg.Listener == nil {
		return nil
	}
	var failures wait.Streak
	for wait.For(ctx, exchangeEvery) {
		address := ""
		if m.doubtsAddress() {
			replies := m.survey(ctx)
			err := m.checkOriginal(replies)
			if err != nil {
				return err
			}
			address, err = m.confirmAddress(ctx, m.witnesses(replies))
			if level := failures.Level(err, slog.LevelWarn); err != nil && ctx.Err() == nil {
				m.cfg.Log.Log(ctx, level, "cannot confirm this machine's address; keeping the listed one",
					"listed", m.listedAddress(), "err", err)
			}
		}
		changed, err := m.register(address)
		if err == nil && changed {
			_, err = m.publish(ctx, nil)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// doubtsAddress reports whether the listed address is not the one that the operator has given, or the other members do not use it.
func (m *Member) doubtsAddress() bool {
	listed := m.listedAddress()
	if m.fixedAddress != "" {
		return listed != m.fixedAddress
	}
	return listed == "" || !m.isAlone() && time.Since(*m.lastReached.Load()) > unreachedAfter
}

// witnesses returns the addresses at which other machines have replied.
func (m *Member) witnesses(replies []reply) (addresses []string) {
	for _, r := range replies {
		if r.err == nil && r.ID != m.id {
			addresses = append(addresses, r.address)
		}
	}
	return addresses
}

// confirmAddress returns the first candidate address at which one of the witnesses reaches this machine.
func (m *Member) confirmAddress(ctx context.Context, witnesses []string) (address string, err error) {
	if len(witnesses) == 0 {
		if m.isAlone() {
			return m.candidates(nil)[0], nil
		}
		return "", errNoWitness
	}
	for _, address := range m.candidates(witnesses) {
		_, errs := fetch.All(witnesses, maxExchanges, func(witness string) (response, error) {
			return m.exchangeWithin(ctx, exchangeTimeout, witness, request{CallBack: address})
		})
		if slices.Contains(errs, nil) {
			m.lastReached.Store(new(time.Now()))
			return address, nil
		}
		err = cmp.Or(err, fmt.Errorf("no member reaches %s: %w", address, errs[0]))
	}
	return "", m.blameLoopback(ctx, err)
}

// callBack checks that the sender of a request listens at the address that it has given. A new machine may be the first that can
// confirm this machine's own address, so callBack also corrects that.
func (m *Member) callBack(r *http.Request, req request) error {
	address, err := ParseAddress(req.CallBack)
	if err != nil {
		return err
	}
	conn, err := m.credentials.dial(r.Context(), m.cfg.Host, "tcp", address)
	if err != nil {
		return err
	}
	defer conn.Close()
	if caller, _ := identityOf(r.TLS); peerOf(conn) != caller {
		return errOtherMachine
	}
	own := ""
	reached := addrPortOf(r.Context().Value(http.LocalAddrContextKey).(net.Addr))
	switch {
	case m.listedAddress() == "":
	case m.isAlone() && m.fixedAddress == "" && m.cfg.Host.Network().IsRoutable(reached.Addr()):
		own = reached.String()
	case req.Joining && m.running.Load() && m.doubtsAddress():
		own, _ = m.confirmAddress(r.Context(), []string{address}) // the caller reports an address that does not work
	}
	if own != "" {
		_, err = m.register(own)
	}
	return err
}

// checkRemoved returns an error that matches ErrRemoved if this machine is no longer a member.
func (m *Member) checkRemoved() error {
	if m.Directory().removed[m.id] {
		return ErrRemoved
	}
	if err := m.expulsion.Load(); err != nil {
		return *err
	}
	return nil
}

// checkOriginal returns an error if this machine was removed, or if a survey has found its identity in use by another process.
func (m *Member) checkOriginal(replies []reply) error {
	if err := m.checkRemoved(); err != nil {
		return err
	}
	listed, _ := m.Directory().Machine(m.id)
	if listed.Indexer && !m.cfg.Indexer {
		return fmt.Errorf("%s has the data of an indexer of the pool; give this daemon a directory of its own", m.cfg.Dir)
	}
	for _, r := range replies {
		if r.ID == m.id && r.Process != m.process && r.address == listed.Address {
			return fmt.Errorf("%s is the data directory of the running member at %s, or a copy of it; "+
				"a new machine must join with an empty data directory", m.cfg.Dir, listed.Address)
		}
	}
	return nil
}

// ownAddressTimeout is short, because an advertised address need not work from the inside.
const ownAddressTimeout = time.Second

// askOwnAddress returns the reply from the advertised address, which a survey omits. For a copy of a machine that has the same settings,
// the original responds there.
func (m *Member) askOwnAddress(ctx context.Context) []reply {
	if m.fixedAddress == "" || m.fixedAddress != m.listedAddress() || m.fixedAddress == localAddress(m.cfg.Listener) {
		return nil
	}
	r := reply{address: m.fixedAddress}
	r.response, r.err = m.exchangeWithin(ctx, ownAddressTimeout, r.address, request{})
	return []reply{r}
}

// checkListed returns an error if this machine was removed, or if a copy of it has changed its entry.
func (m *Member) checkListed() error {
	if err := m.checkRemoved(); err != nil {
		return err
	}
	m.moveMu.Lock()
	defer m.moveMu.Unlock()
	m.mergeMu.Lock() // merge changes the address of a displaced machine
	defer m.mergeMu.Unlock()
	if listed := m.listedAddress(); listed != "" && listed != m.Self().Address {
		return fmt.Errorf("the machine at %s runs on a copy of this data directory, and has taken this machine's place", listed)
	}
	return nil
}
