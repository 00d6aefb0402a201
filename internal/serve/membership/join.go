package membership

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/base/secretfile"
	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/cluster/fetch"
)

const (
	// joinWithin is how long a new machine waits for a member to respond, because machines may start in any order.
	joinWithin = time.Minute
	joinRetry  = 500 * time.Millisecond
)

// WaitingToJoin is the argument of Config.Waiting while a machine has not joined its pool.
const WaitingToJoin = "it is waiting to join its pool; its log says which machine in --join it waits for"

// join gets the directory and the index secret from a member, and checks that this machine can be added. If the machines in
// Config.Join have no pool yet, this one may found it instead.
func (m *Member) join(ctx context.Context) error {
	start := time.Now()
	for logged := ""; ; {
		hasListened := time.Since(start) >= contactWait
		replies := m.survey(ctx)
		if err := m.checkOriginal(replies); err != nil {
			return err
		}
		for i, r := range replies {
			if _, isMember := m.Directory().Machine(r.ID); isMember && r.ID != m.id {
				welcome, err := m.exchangeWithin(ctx, dialTimeout, r.address, request{WantSecret: true})
				if err == nil {
					return m.joinThrough(ctx, r.address, welcome)
				}
				replies[i].err = err
			}
		}
		if hasListened && m.isElected(replies) {
			if err := m.checkUnexpected(); err == nil {
				return m.found()
			} else if time.Since(start) > joinWithin { // until then, the members may send their directory
				return err
			}
		}

		final, err := m.explainWait(replies, time.Since(start))
		if final {
			return m.blameLoopback(ctx, err)
		}
		if err != nil && err.Error() != logged {
			logged = err.Error()
			if m.cfg.Waiting != nil {
				m.cfg.Waiting(WaitingToJoin)
			}
			m.cfg.Log.Warn("cannot join the pool yet; retrying", "err", m.blameLoopback(ctx, err))
		}
		if !wait.For(ctx, joinRetry) {
			return cmp.Or(err, ctx.Err())
		}
	}
}

// explainWait returns why a survey has found no member, and whether the machine should give up. The error is nil while there is
// nothing to tell the operator.
func (m *Member) explainWait(replies []reply, waited time.Duration) (final bool, err error) {
	if len(replies) == 0 {
		if waited < contactWait || len(m.expected) > 0 && waited < joinWithin {
			return false, nil
		}
		return true, fmt.Errorf("%s has a join token, but this machine knows no members; add --join with the addresses of the pool's "+
			"machines, or with its own if there is no other", m.cfg.tokenPath())
	}
	var refused, unreached, waiting []reply
	for _, r := range replies {
		status := fetch.StatusOf(r.err)
		switch {
		case isDistrust(r.err) || isMismatch(r.err) || status != 0 && status != http.StatusServiceUnavailable:
			refused = append(refused, r)
		case r.err != nil:
			unreached = append(unreached, r)
		case r.ID != m.id:
			waiting = append(waiting, r)
		}
	}
	expired := waited > joinWithin
	switch {
	case len(refused) > 0:
		err = refused[0].err
		if errors.Is(err, errOtherIndex) {
			err = m.otherIndexError()
		}
		return expired || len(unreached)+len(waiting) == 0, fmt.Errorf("cannot join %s: %w", refused[0].address, err)
	case len(unreached) > 0 && m.mayFound.Load():
		// There is no time limit, because an operator may be installing the machines one by one.
		return false, fmt.Errorf("cannot reach %s: %w; it may have the index, so a new pool starts only when every machine in --join runs",
			unreached[0].address, unreached[0].err)
	case len(unreached) > 0:
		return expired, fmt.Errorf("cannot reach %s: %w; check that the machine runs, and that its pool port is open and not on loopback",
			unreached[0].address, unreached[0].err)
	case len(waiting) > 0 && waited > 2*contactWait:
		return expired && !m.mayFound.Load(), fmt.Errorf("%s has not joined a pool either; see its log", waiting[0].address)
	}
	return false, m.checkMustJoin()
}

// joinThrough completes a join after the member at an address has responded.
func (m *Member) joinThrough(ctx context.Context, through string, welcome response) error {
	if err := m.adoptIndexSecret(welcome.IndexSecret); err != nil || m.cfg.Listener == nil {
		return err
	}
	if m.listedAddress() != "" { // the machine has a member's identity, but had no directory
		if err := m.checkOriginal(m.survey(ctx)); err != nil {
			return err
		}
	}
	var err error
	for _, address := range m.candidates([]string{through}) {
		if _, err = m.exchangeWithin(ctx, 2*dialTimeout, through, request{CallBack: address, Joining: true}); err == nil {
			m.firstAddress = address
			break
		}
	}
	if err != nil {
		return m.blameLoopback(ctx, fmt.Errorf("join %s: %w", through, err))
	}
	m.setAddress(m.firstAddress)
	_, errs := fetch.All(m.Directory().others(m.id), maxExchanges, func(other Machine) (struct{}, error) {
		return struct{}{}, m.checkLink(ctx, other, through, welcome.ID)
	})
	if err := cmp.Or(errs...); err != nil {
		return err
	}
	return m.adoptBackup()
}

// checkLink returns an error if another machine is running, but it and this one do not reach each other at their addresses. The
// member through which this machine joins says whether the other is running.
func (m *Member) checkLink(ctx context.Context, other Machine, through string, throughID peer.ID) error {
	try := func(timeout time.Duration) error {
		resp, err := m.exchangeWithin(ctx, timeout, other.Address, request{CallBack: m.firstAddress})
		if err == nil && resp.ID != other.ID {
			return errOtherMachine
		}
		return err
	}
	if try(exchangeTimeout) == nil {
		return nil
	}
	if other.ID != throughID {
		if probe, _ := m.exchangeWithin(ctx, dialTimeout, through, request{Probe: other.ID}); !probe.Reached {
			return nil
		}
	}
	err := try(2 * dialTimeout) // the other machine may be slow, or may just have started
	switch {
	case err == nil:
		return nil
	case fetch.StatusOf(err) != 0:
		return fmt.Errorf("join %s: %w", other.Address, err)
	}
	return fmt.Errorf("join %s: this machine cannot reach a running member at its address, %s: %w; "+
		"open that port, or restart that member with the right address in --advertise", through, other.Address, err)
}

// adoptIndexSecret makes the pool's secret that of this machine, unless it has another.
func (m *Member) adoptIndexSecret(secret []byte) error {
	switch own := m.IndexSecret(); {
	case len(secret) != secretfile.IndexSecretBytes:
		return errors.New("the pool has sent no valid index secret")
	case own != nil && !bytes.Equal(own, secret):
		return m.otherIndexError()
	}
	m.secret.Store(&secret)
	return nil
}

func (m *Member) otherIndexError() error {
	return fmt.Errorf("%s is the secret of another index, whose data this pool cannot use; join with an empty data directory",
		m.cfg.SecretFile)
}

// reply is the result of an exchange with whichever machine has an address.
type reply struct {
	response
	address string
	err     error
}

// survey reads the directories at all known addresses.
func (m *Member) survey(ctx context.Context) []reply {
	replies, _ := fetch.All(m.knownAddresses(ctx), maxExchanges, func(address string) (reply, error) {
		r := reply{address: address}
		if address == m.fixedAddress {
			address = localAddress(m.cfg.Listener) // the advertised address may not work from the inside
		}
		r.response, r.err = m.exchangeWithin(ctx, exchangeTimeout, address, request{})
		return r, nil
	})
	if len(m.Directory().Machines) == 0 && slices.ContainsFunc(replies, func(r reply) bool { return r.Process == m.process }) {
		m.mayFound.Store(true)
	}
	return replies
}
