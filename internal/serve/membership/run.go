package membership

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/cluster/fetch"
	"github.com/signpost-index/signpost/internal/cluster/poolstate"
	"github.com/signpost-index/signpost/internal/wait"
)

const (
	exchangeEvery   = time.Second
	exchangeTimeout = 2 * time.Second
	// DefaultLostAfter is the usual Config.LostAfter. The standby covers for the primary in the meantime, and a restart moves no role.
	DefaultLostAfter = 30 * time.Second
)

// Run lists a new machine, keeps the directory up to date, and takes over the role of a lost assigner. It returns nil
// when ctx ends, and an error if the machine is no longer a member.
func (m *Member) Run(ctx context.Context) error {
	if err := m.enlist(ctx); err != nil {
		return err
	}
	var saveErrors, refusals wait.Streak
	var wantedRounds int // the number of consecutive rounds in which this machine could have claimed a role
	for range wait.Ticks(ctx, exchangeEvery) {
		m.reloadToken()
		polled, partners := m.Directory().Assigners, m.partners()
		errs := m.exchangeWithAll(ctx, partners)
		if i := slices.IndexFunc(errs, isDistrust); i >= 0 && !slices.Contains(errs, nil) {
			m.cfg.Log.Log(ctx, refusals.Fail(slog.LevelError), "cannot talk to the pool", "address", partners[i].Address, "err", errs[i])
		} else if slices.Contains(errs, nil) {
			refusals.End()
		}
		err := m.persist()
		if level := saveErrors.Level(err, slog.LevelWarn); err != nil {
			m.cfg.Log.Log(ctx, level, "will retry", "err", err)
		}
		if err := m.checkListed(); err != nil {
			return err
		}

		d := m.Directory()
		claim := d.claim(m.Self(), func(id peer.ID) bool { return m.contacts.silentFor(id) >= m.cfg.LostAfter })
		wantedRounds++
		if claim == d.Assigners || d.Assigners != polled {
			wantedRounds = 0
		} else if wantedRounds > d.rank(m.id) && ctx.Err() == nil {
			if _, err := m.publish(ctx, poolstate.Set{assignersKey: d.jsonEntry(claim)}); err != nil {
				return err
			}
		}
	}
	return nil
}

// reloadToken adopts a newer token from the token file.
func (m *Member) reloadToken() {
	path := m.cfg.tokenPath()
	if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() {
		return
	}
	// Ignore a file that is being written, or has another pool's token. The next start reports it.
	if t, err := readToken(path); err == nil && t.Pool == m.Directory().token.Pool {
		_ = m.merge(tokenEntries(t)) // the token is valid
	}
}

// partners returns the machines for one round: the assigners and a random other one. While no assigner responds, the addresses in
// Config.Join are among the others, because the machines that this one knows may all have been replaced.
func (m *Member) partners() []Machine {
	d := m.Directory()
	partners := slices.DeleteFunc(d.AssignerMachines(), func(a Machine) bool { return a.ID == m.id })
	others := slices.DeleteFunc(d.others(m.id), func(other Machine) bool { return slices.Contains(partners, other) })
	if !slices.ContainsFunc(partners, func(a Machine) bool { return !m.contacts.isFailing(a.ID) }) && len(d.Machines) > 1 {
		for _, address := range m.cfg.Join {
			others = append(others, Machine{Address: address})
		}
	}
	if len(others) > 0 {
		partners = append(partners, others[rand.N(len(others))])
	}
	return partners
}

// exchangeWithAll makes the directories of this machine and the given ones equal. It returns an error for each.
func (m *Member) exchangeWithAll(ctx context.Context, machines []Machine) []error {
	_, errs := fetch.All(machines, maxExchanges, func(other Machine) (resp response, err error) {
		ctx, cancel := context.WithTimeout(ctx, exchangeTimeout)
		defer cancel()
		start := time.Now()
		resp, err = m.exchange(ctx, other.Address, request{})
		if newer := m.Directory().entries.Newer(resp.Entries); err == nil && resp.Entries != nil && len(newer) > 0 {
			_, err = m.exchange(ctx, other.Address, request{Entries: newer})
		}
		m.contacts.note(other.ID, resp, start)
		return resp, err
	})
	return errs
}

func (m *Member) isRemoved() bool { return m.expelled.Load() || m.Directory().removed[m.id] }

// checkListed returns an error if the directory no longer lists this machine as it is.
func (m *Member) checkListed() error {
	if m.isRemoved() {
		return ErrRemoved
	}
	m.moveMu.Lock()
	defer m.moveMu.Unlock()
	listed, ok := m.Directory().Machine(m.id)
	switch {
	case m.cfg.Listener == nil || listed.Address == m.Self().Address:
		return nil
	case !ok:
		return fmt.Errorf("another machine has joined the pool at this machine's address, %s; set --advertise", m.Self().Address)
	}
	return fmt.Errorf("the machine at %s runs on a copy of this data directory, and has taken this machine's place", listed.Address)
}
