package adstatus

import (
	"context"
	"errors"
	"net/http"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/internal/cluster/fetch"
)

// ProbePath, followed by a publisher's peer ID, is the endpoint that makes an indexer test fetching from that
// publisher.
const ProbePath = "/signpost/v1/probe/"

// Probed is the result of probing a publisher at the addresses that have served its signed head before. It never
// includes the response of the probed server, so an attacker cannot use probes to explore a network.
type Probed struct {
	OK bool
	// Problem is the kind of problem, as in the response to an announce with probe=true. It is empty on success.
	Problem string `json:",omitempty"`
}

// Errors of a Prober.
var (
	// ErrNoAddress means that the publisher has never served a signed head.
	ErrNoAddress = errors.New("no indexer has ever fetched from this publisher: " +
		"start it, and announce it with an address that the pool can reach")
	// ErrTooSoon means that the publisher was probed within the last minute.
	ErrTooSoon = errors.New("this publisher was tested within the last minute: try again in a minute")
)

const noneAnswered = "no indexer of the pool responded: try again in a few minutes, then ask the operator of the pool"

// Prober is a Source that can test whether a publisher is reachable and serves a valid chain.
type Prober interface {
	Source
	Probe(ctx context.Context, id peer.ID) (Probed, error)
}

func (h handler) probe(w http.ResponseWriter, r *http.Request) {
	id, ok := parsePeerRequest(w, r, http.MethodPost, "publisher")
	if !ok {
		return
	}
	found, err := h.source.(Prober).Probe(r.Context(), id)
	switch {
	case err == nil:
		api.JSON(w, http.StatusOK, found)
	case errors.Is(err, ErrNoAddress):
		api.Error(w, http.StatusNotFound, err.Error())
	case errors.Is(err, ErrTooSoon):
		w.Header().Set("Retry-After", "60")
		api.Error(w, http.StatusTooManyRequests, err.Error())
	default:
		api.Error(w, http.StatusServiceUnavailable, noneAnswered)
	}
}

// Probe asks the indexers in turn to probe the publisher, and returns the first result.
func (p *Pool) Probe(ctx context.Context, id peer.ID) (found Probed, err error) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	err = ErrNoAddress
	for _, ix := range p.indexers() {
		if ix.Absent != "" {
			err = errors.Join(find.ErrUnavailable, errAbsent)
			continue
		}
		perr := p.ask(ctx, ix.Find, fetch.Ask{Method: http.MethodPost, Path: ProbePath + id.String()}, &found)
		switch status := fetch.StatusOf(perr); {
		case perr == nil:
			return found, nil
		case status == http.StatusTooManyRequests:
			return found, ErrTooSoon
		case status != http.StatusNotFound:
			err = errors.Join(find.ErrUnavailable, perr)
		}
	}
	return found, err
}
