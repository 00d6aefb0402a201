package membership

import (
	"context"
	"log/slog"
	"math/rand/v2"
	"os"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"golang.org/x/sync/errgroup"

	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/cluster/fetch"
	"github.com/signpost-index/signpost/internal/cluster/poolstate"
)

const (
	exchangeEvery   = time.Second
	exchangeTimeout = 2 * time.Second
	// DefaultLostAfter is the usual Config.LostAfter. The standby covers for the primary in the meantime, and a restart moves no role.
	DefaultLostAfter = 30 * time.Second
)

// Run publishes this machine's address and settings once its indexer is serving. It then keeps the directory up to date, and takes
// over the role of a lost assigner. It returns nil when ctx ends, and an error if the machine is no longer a member.
func (m *Member) Run(ctx context.Context) error {
	if err := m.enlist(ctx); err != nil || ctx.Err() != nil {
		return err
	}
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return m.runExchanges(ctx) })
	g.Go(func() error { return m.runRegistration(ctx) })
	return g.Wait()
}

func (m *Member) runExchanges(ctx context.Context) error {
	var saveErrors, refusals, mismatches wait.Streak
	var wantedRounds int // the number of consecutive rounds in which this machine could have claimed a role
	for range wait.Ticks(ctx, exchangeEvery) {
		m.reloadToken()
		polled, partners := m.Directory().Assigners, m.partners(ctx)
		errs := m.exchangeWithAll(ctx, partners)
		if i := slices.IndexFunc(errs, isDistrust); i >= 0 && !slices.Contains(errs, nil) {
			m.cfg.Log.Log(ctx, refusals.Fail(slog.LevelError), "cannot talk to the pool", "address", partners[i].Address, "err", errs[i])
		} else if slices.Contains(errs, nil) {
			refusals.End()
		}
		if i := slices.IndexFunc(errs, isMismatch); i >= 0 {
			m.cfg.Log.Log(ctx, mismatches.Fail(slog.LevelError), "cannot talk to a member", "address", partners[i].Address, "err", errs[i])
		} else {
			mismatches.End()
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

// maxRetried limits the number of unresponsive machines in one round.
const maxRetried = 8

// partners returns the machines for one round: the assigners, a random other one, and those that have stopped responding, because a
// machine that returns waits only briefly to be contacted. While no assigner responds, the addresses in Config.Join are among the
// others, because the machines that this one knows may all have been replaced. So is this machine's former address, because
// two machines that swap their addresses displace each other.
func (m *Member) partners(ctx context.Context) []Machine {
	d := m.Directory()
	partners := slices.DeleteFunc(d.AssignerMachines(), func(a Machine) bool { return a.ID == m.id })
	others := slices.DeleteFunc(d.others(m.id), func(other Machine) bool { return slices.Contains(partners, other) })
	if !slices.ContainsFunc(partners, func(a Machine) bool { return !m.contacts.isFailing(a.ID) }) && d.hasPeers() {
		for _, address := range append(m.joinAddresses(ctx), m.savedAddress) {
			if _, listed := d.machineAt(address); !listed && address != "" {
				others = append(others, Machine{Address: address})
			}
		}
	}
	limit := len(partners) + 1 + maxRetried
	for n, i := range rand.Perm(len(others)) {
		if other := others[i]; n == 0 || len(partners) < limit && (other.ID == "" || m.contacts.isFailing(other.ID)) {
			partners = append(partners, other)
		}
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
