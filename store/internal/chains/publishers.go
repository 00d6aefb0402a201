package chains

import (
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// PublisherStates implements store.Store.PublisherStates.
func (c *Store) PublisherStates() (map[peer.ID]rows.PublisherState, error) {
	states := make(map[peer.ID]rows.PublisherState)
	return states, c.s.ReadSnapshot("list publisher states", nil, func(r engine.Reader) error {
		return engine.Each(r, func(id peer.ID, w rows.PublisherState) error { states[id] = w; return nil })
	})
}

// UpdatePublisherState implements store.Store.UpdatePublisherState.
func (c *Store) UpdatePublisherState(publisher peer.ID, change func(*rows.PublisherState)) (st rows.PublisherState, err error) {
	err = c.s.Change("update state of", publisher, func(t *state.Tx) error {
		if st, _, err = engine.Get[rows.PublisherState](t.Batch, publisher); err != nil {
			return err
		}
		change(&st)
		if err := rows.CheckAddrs(st.Addrs); err != nil {
			return err
		}
		return t.Put(publisher, &st)
	})
	return st, err
}

// PublisherError implements store.Store.PublisherError.
func (c *Store) PublisherError(publisher peer.ID) (text string, at time.Time) {
	info := c.s.Known(publisher).Info
	return info.LastError, info.LastErrorTime
}

// SetError implements store.Store.SetError.
func (c *Store) SetError(publisher peer.ID, text string, at time.Time) error {
	if text == "" {
		at = time.Time{}
	}
	return c.changeInfo("record error of", publisher, func(info *rows.Publisher) {
		info.LastError, info.LastErrorTime = rows.CutReason(text), at
	})
}

// PublisherAddrs implements store.Store.PublisherAddrs.
func (c *Store) PublisherAddrs(publisher peer.ID) []string {
	return c.s.Known(publisher).Info.Addrs
}

// SetPublisherAddrs implements store.Store.SetPublisherAddrs.
func (c *Store) SetPublisherAddrs(publisher peer.ID, addrs []string) error {
	if err := rows.CheckAddrs(addrs); err != nil {
		return err
	}
	return c.changeInfo("record addresses of", publisher, func(info *rows.Publisher) { info.Addrs = append([]string(nil), addrs...) })
}

func (c *Store) changeInfo(what string, publisher peer.ID, change func(*rows.Publisher)) error {
	return c.s.Change(what, publisher, func(t *state.Tx) error {
		info := t.Publisher(publisher).Info
		change(&info)
		return t.SetInfo(publisher, info)
	})
}
