package convert

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/factlog"
	"github.com/signpost-index/signpost/store/internal/reconcile"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// AdoptRelayed makes each relayed record of a provider a migrated item in the log of the provider's publisher, and the store an owner of
// that log. The items lie below all advertisements, so every removal of their contexts applies. No posting is rewritten, and an interrupted
// call can be repeated.
//
// It returns the publisher. It returns "" and changes nothing if that is blocked or was unassigned, or if the store is only its holder.
func AdoptRelayed(
	ctx context.Context, reader *reconcile.Reader, provider peer.ID, at time.Time, allowed func(peer.ID) bool,
) (publisher peer.ID, err error) {
	s := reader.Logs.State()
	r := relayedRecords{logs: reader.Logs, provider: provider, time: at, allowed: allowed, salt: rand.Uint64()}
	err = s.Administer("adopt the relayed records of "+provider.String(), func() error {
		for more := true; more; more = r.next != nil {
			if _, err := s.Update(r.takeStep); err != nil || ctx.Err() != nil {
				return errors.Join(err, ctx.Err())
			}
			publisher = r.publisher
		}
		return nil
	})
	if err == nil && publisher != "" {
		_, err = reader.Reconcile(publisher)
	}
	return publisher, err
}

// relayedRecords is one call of AdoptRelayed.
type relayedRecords struct {
	logs                *factlog.Store
	provider, publisher peer.ID
	time                time.Time // of the assignment
	allowed             func(peer.ID) bool
	salt                uint64 // see storedEntry
	next                []byte // see records.ConvertRelayed
}

func (r *relayedRecords) takeStep(t *state.Tx) (err error) {
	if r.publisher, err = records.RegisterRelayed(t, r.provider); err != nil {
		return err
	}
	role := t.Publisher(r.publisher).Assignment.Role
	if role != 0 && role != rows.RoleOwner || !r.allowed(r.publisher) {
		return engine.ErrStop
	}
	if role == 0 {
		owner := rows.Assignment{Publisher: r.publisher, Role: rows.RoleOwner, Time: r.time}
		if err := t.Assign(owner); err != nil {
			return err
		}
	}
	registered, _, err := engine.Get[rows.Provider](t.Batch, r.provider)
	if err != nil {
		return err
	}
	var ledger rows.LedgerID // that of a single machine, because no other store has the same records
	return r.logs.UpdateIn(t, r.publisher, func(log *factlog.Tx) (err error) {
		if log.Registration(r.provider) == nil {
			log.Write(registration(t.State, ledger, r.publisher, r.provider, &registered))
		}
		r.next, err = records.ConvertRelayed(t, r.provider, r.publisher, r.next, rowsPerStep(t.State), func(rec rows.Record) {
			context := t.State.KeySecret.ContextKey(r.provider, rec.ContextID)
			log.WriteItem(storedEntry(r.salt+rec.Own.ID, context, ledger.Position(rec.Own.Last), rec.Own.Postings), rec.Own.ID)
		})
		return err
	})
}
