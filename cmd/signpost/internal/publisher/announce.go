package publisher

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/announce/message"
	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/cmd/signpost/internal/cliflag"
	"github.com/signpost-index/signpost/cmd/signpost/internal/failure"
	"github.com/signpost-index/signpost/cmd/signpost/internal/settings"
	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/cluster/httpclients/redirect"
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
	return errors.As(err, &request) && request.Op != "parse" && !errors.Is(err, redirect.ErrElsewhere)
}

// announceFor announces the head to every receiver in o.Announce, even if a receiver has already accepted that head.
// Normally it only reports failures, and leaves the retries to KeepAnnouncing.
//
// It returns an error in two cases:
//   - All receivers fail, and --wait is set.
//   - All receivers fail, and at least one failure is permanent.
func (s *Server) announceFor(ctx context.Context, o Order, say *Reporter) error {
	for _, to := range o.Announce {
		s.answers.Delete(to)
	}
	errs, refused := s.announce(ctx, o.Announce, say, false)
	if len(errs) > 0 && len(errs) == len(o.Announce) && (o.Wait || refused) {
		return errors.Join(errs...)
	}
	for _, err := range errs {
		say.announcedAgain(err)
	}
	return nil
}

// Announced reports that a receiver has accepted the announce of head.
func (t *Reporter) Announced(head cid.Cid, to string) {
	to = settings.WithoutSecrets(to)
	t.event("announced", map[string]any{"head": head.String(), "to": to}, "announced head %s to %s", head, to)
}

func (t *Reporter) announcedAgain(err error) {
	t.event("trouble", map[string]any{"error": err.Error()}, "%s; retrying until the announce is accepted", failure.Text(err))
}

// AnnounceRetryInterval is the interval at which failed announces are retried.
const AnnounceRetryInterval = 5 * time.Second

// KeepAnnouncing periodically announces the newest head to the receivers that have not accepted it yet.
func (s *Server) KeepAnnouncing(ctx context.Context) error {
	for range wait.Ticks(ctx, AnnounceRetryInterval) {
		var all []string
		s.answers.Range(func(to, _ any) bool { all = append(all, to.(string)); return true })
		_, _ = s.announce(ctx, all, s.Reporter, !s.Own.Wait)
	}
	return nil
}

// announce sends the newest head to the receivers that have not accepted it yet. It returns their errors, and whether
// any of the errors is permanent. It reports each success to the user. If reportErrors is true, it also reports each
// new error.
func (s *Server) announce(ctx context.Context, to []string, say *Reporter, reportErrors bool) (errs []error, refused bool) {
	head, err := s.Publisher.Head(ctx)
	if err != nil { // nothing is published
		return nil, false
	}
	a := message.Announce{Head: head.Head, Publisher: peer.AddrInfo{ID: s.Publisher.ID(), Addrs: s.Addrs}}
	sender := message.NewSender(s.HTTP)
	for _, u := range to {
		before, _ := s.answers.Load(u)
		if before == a.Head {
			continue
		}
		target := s.receiverURL(ctx, u)
		if u == toGossip {
			err = s.announceGossip(ctx, a)
		} else if err = sender.Send(ctx, target, a); err != nil {
			refused = refused || !isTransient(err)
			err = ExplainAnnounceError(target, err)
		}
		if err == nil {
			s.answers.Store(u, a.Head)
			say.Announced(a.Head, target)
			continue
		}
		errs = append(errs, err)
		s.answers.Store(u, err.Error())
		if reportErrors && before != err.Error() && ctx.Err() == nil {
			say.announcedAgain(err)
		}
	}
	return errs, refused
}

func (s *Server) announceGossip(ctx context.Context, a message.Announce) error {
	ctx, cancel := context.WithTimeout(ctx, gossipTimeout)
	defer cancel()
	if err := s.Gossip.WaitForPeer(ctx); err != nil {
		return fmt.Errorf("not announced by gossip: no peer: %w", err)
	}
	return s.Gossip.Publish(ctx, &message.Message{Cid: a.Head, Addrs: a.Publisher.Addrs})
}

// ExplainAnnounceError adds a suggested remedy to the error from sending an announce to the given URL.
func ExplainAnnounceError(to string, err error) error {
	var status *message.StatusError
	switch {
	case errors.Is(err, redirect.ErrElsewhere):
		return fmt.Errorf("not announced: %w", err)
	case !errors.As(err, &status):
		return fmt.Errorf("not announced: %w; is an assigner or indexer running there? signpost serve accepts announces at port 3000", err)
	case status.Code == http.StatusNotFound || status.Code == http.StatusMethodNotAllowed:
		return fmt.Errorf(
			"not announced: %s does not accept announces; give the URL of an assigner (port 3001), or of an indexer's --%s",
			settings.WithoutSecrets(to), cliflag.ListenIngest)
	}
	return err
}

// SendProbe sends an announce and returns the receiver's probe result, or nil if the receiver does not support probes.
func SendProbe(ctx context.Context, sender *message.Sender, to string, a message.Announce) (v *ipnihttp.Verdict, err error) {
	body, err := sender.SendProbe(ctx, to, a)
	if err != nil {
		return nil, ExplainAnnounceError(to, err)
	}
	if len(body) > 0 {
		if err := json.Unmarshal(body, &v); err != nil {
			return nil, fmt.Errorf("probe by %s: %w", settings.WithoutSecrets(to), err)
		}
	}
	return v, nil
}

// diagnose announces head again with a probe request, and returns the first problem that a receiver reports.
func (s *Server) diagnose(ctx context.Context, to []string, head cid.Cid) error {
	a := message.Announce{Head: head, Publisher: peer.AddrInfo{ID: s.Publisher.ID(), Addrs: s.Addrs}}
	sender := message.NewSender(s.HTTP)
	for _, u := range to {
		if u == toGossip {
			continue
		}
		v, err := SendProbe(ctx, sender, s.receiverURL(ctx, u), a)
		if err != nil {
			return err
		}
		if v != nil && !v.OK {
			return unreachableError(api.PlainText(v.Summary, 0))
		}
	}
	return nil
}

// unreachableError is an error that explains why the pool cannot fetch from this publisher.
type unreachableError string

func (u unreachableError) Error() string {
	return string(u) + " (--" + cliflag.PublisherAddr + " sets the address)"
}
