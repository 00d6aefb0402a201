package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/announce/message"
	"github.com/signpost-index/signpost/internal/wait"
)

// toGossip stands for the gossip topic in a list of announce receivers, whose other elements are URLs.
const toGossip = "gossip"

// gossipTimeout is how long an announce waits for a gossip peer.
const gossipTimeout = 10 * time.Second

// isTransient reports whether an announce error is transient, for example because the receiver is down or overloaded.
func isTransient(err error) bool {
	if status, ok := errors.AsType[*message.StatusError](err); ok {
		return status.Code >= http.StatusInternalServerError || status.Code == http.StatusTooManyRequests
	}
	var request *url.Error
	return errors.As(err, &request) && request.Op != "parse"
}

// announceFor announces the head to every receiver in o.Announce, even if a receiver has already accepted that head.
// Normally it only reports failures, and leaves the retries to keepAnnouncing.
//
// It returns an error in two cases:
//   - All receivers fail, and --wait is set.
//   - All receivers fail, and at least one failure is permanent.
func (p *publishing) announceFor(ctx context.Context, o order, say *reporter) error {
	for _, to := range o.Announce {
		p.answers.Delete(to)
	}
	errs, refused := p.announce(ctx, o.Announce, say, false)
	if len(errs) > 0 && len(errs) == len(o.Announce) && (o.Wait || refused) {
		return errors.Join(errs...)
	}
	for _, err := range errs {
		say.announcedAgain(err)
	}
	return nil
}

func (t *reporter) announced(head cid.Cid, to string) {
	t.event("announced", map[string]any{"head": head.String(), "to": to}, "announced head %s to %s", head, to)
}

func (t *reporter) announcedAgain(err error) {
	t.event("trouble", map[string]any{"error": err.Error()}, "%s; retrying until the announce is accepted", errorText(err))
}

// announceRetryInterval is the interval at which failed announces are retried.
const announceRetryInterval = 5 * time.Second

// keepAnnouncing periodically announces the newest head to the receivers that have not accepted it yet.
func (p *publishing) keepAnnouncing(ctx context.Context) error {
	for range wait.Ticks(ctx, announceRetryInterval) {
		var all []string
		p.answers.Range(func(to, _ any) bool { all = append(all, to.(string)); return true })
		_, _ = p.announce(ctx, all, p.say, !p.own.Wait)
	}
	return nil
}

// announce sends the newest head to the receivers that have not accepted it yet. It returns their errors, and whether
// any of the errors is permanent. It reports each success to the user. If reportErrors is true, it also reports each
// new error.
func (p *publishing) announce(ctx context.Context, to []string, say *reporter, reportErrors bool) (errs []error, refused bool) {
	head, err := p.pub.Head(ctx)
	if err != nil { // nothing is published
		return nil, false
	}
	a := message.Announce{Head: head.Head, Publisher: peer.AddrInfo{ID: p.pub.ID(), Addrs: p.addrs}}
	sender := message.NewSender(p.hc)
	for _, u := range to {
		before, _ := p.answers.Load(u)
		if before == a.Head {
			continue
		}
		if u == toGossip {
			err = p.announceGossip(ctx, a)
		} else if err = sender.Send(ctx, u, a); err != nil {
			refused = refused || !isTransient(err)
			err = explainAnnounceError(u, err)
		}
		if err == nil {
			p.answers.Store(u, a.Head)
			say.announced(a.Head, u)
			continue
		}
		errs = append(errs, err)
		p.answers.Store(u, err.Error())
		if reportErrors && before != err.Error() && ctx.Err() == nil {
			say.announcedAgain(err)
		}
	}
	return errs, refused
}

func (p *publishing) announceGossip(ctx context.Context, a message.Announce) error {
	ctx, cancel := context.WithTimeout(ctx, gossipTimeout)
	defer cancel()
	if err := p.g.WaitForPeer(ctx); err != nil {
		return fmt.Errorf("not announced by gossip: no peer: %w", err)
	}
	return p.g.Publish(ctx, &message.Message{Cid: a.Head, Addrs: a.Publisher.Addrs})
}
