package chains

import (
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// Publishers returns all publishers that the store knows, in unspecified order.
func (c *Store) Publishers() (ids []peer.ID) {
	c.s.View(func(v state.View) {
		for id, p := range v.Publishers() {
			if p.Known {
				ids = append(ids, id)
			}
		}
	})
	return ids
}

// PublisherStates returns the stored polling state of each publisher.
func (c *Store) PublisherStates() (map[peer.ID]rows.PublisherState, error) {
	states := make(map[peer.ID]rows.PublisherState)
	return states, c.s.ReadSnapshot("list publisher states", nil, func(r engine.Reader) error {
		return engine.Each(r, func(id peer.ID, w rows.PublisherState) error { states[id] = w; return nil })
	})
}

// UpdatePublisherState passes a publisher's polling state to updateFn, and then stores and returns the modified state.
// If no state is stored yet, updateFn receives the zero state. Updates are serialized, and become durable with the next
// sync.
func (c *Store) UpdatePublisherState(publisher peer.ID, change func(*rows.PublisherState)) (rows.PublisherState, error) {
	return c.s.UpdatePublisherState(publisher, change)
}

// PublisherError returns the last error that SetError stored for a publisher.
func (c *Store) PublisherError(publisher peer.ID) (text string, at time.Time) {
	info := c.s.Known(publisher).Info
	return info.LastError, info.LastErrorTime
}

// SetError stores a publisher's last error, which is reported with each of the publisher's providers. An empty text
// clears it.
func (c *Store) SetError(publisher peer.ID, text string, at time.Time) error {
	if text == "" {
		at = time.Time{}
	}
	return c.changeInfo("record error of", publisher, func(info *rows.Publisher) {
		info.LastError, info.LastErrorTime = rows.CutReason(text), at
	})
}

// PublisherAddrs returns the addresses at which a publisher was last reached, or nil if they are unknown. The
// caller must not modify the slice.
func (c *Store) PublisherAddrs(publisher peer.ID) []string {
	return c.s.Known(publisher).Info.Addrs
}

// SetPublisherAddrs stores the addresses at which a publisher can be reached.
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
