package replication

import (
	"bytes"
	"context"
	"encoding/gob"
	"fmt"
	"io"
	"net/http"
	"slices"
	"sync"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/internal/content/segment"
	"github.com/signpost-index/signpost/internal/replicas/placement"
)

func (m *Member) newRequest(ctx context.Context, method, url string, body io.Reader) (*http.Request, error) {
	req, err := http.NewRequestWithContext(ctx, method, url, body)
	if err == nil {
		req.Header.Set("Authorization", "Bearer "+m.token)
	}
	return req, err
}

// refusal closes a response, and returns its text as an error.
func refusal(resp *http.Response) error {
	const maxText = 300
	defer resp.Body.Close()
	body, _ := io.ReadAll(io.LimitReader(resp.Body, maxText)) // the status is enough
	return fmt.Errorf("HTTP %d: %s", resp.StatusCode, api.PlainText(string(body), maxText))
}

// post sends one message to another member, and returns the body of its response.
func (m *Member) post(ctx context.Context, url string, request any) (io.ReadCloser, error) {
	var body bytes.Buffer
	if err := gob.NewEncoder(&body).Encode(request); err != nil {
		return nil, err
	}
	req, err := m.newRequest(ctx, http.MethodPost, url, &body)
	if err != nil {
		return nil, err
	}
	resp, err := m.cfg.HTTP.Do(req)
	if err != nil {
		return nil, err
	}
	if resp.StatusCode != http.StatusOK {
		return nil, refusal(resp)
	}
	return resp.Body, nil
}

// call is like post, for a response that is one message.
func (m *Member) call(ctx context.Context, url string, request, response any) error {
	body, err := m.post(ctx, url, request)
	if err != nil {
		return err
	}
	defer body.Close()
	return newDecoder(body).decode(response)
}

// survey asks other members for their current reports. wanted has the publishers to ask about, by member. The result omits the members that
// do not respond.
func (m *Member) survey(ctx context.Context, wanted map[peer.ID][]peer.ID) *placement.Pool {
	pool := new(placement.Pool)
	var mu sync.Mutex
	var wg sync.WaitGroup
	for id, publishers := range wanted {
		url := m.routeTo(id)
		if url == "" {
			continue
		}
		wg.Go(func() {
			member, err := m.askMember(ctx, id, url, publishers)
			if err != nil {
				m.cfg.Log.Debug("cannot get the reports of another member", "member", id, "err", err)
				return
			}
			mu.Lock()
			defer mu.Unlock()
			pool.Members = append(pool.Members, member)
		})
	}
	wg.Wait()
	return pool
}

func (m *Member) askMember(ctx context.Context, id peer.ID, url string, publishers []peer.ID) (placement.Member, error) {
	member := placement.Member{ID: id, Reports: make(map[peer.ID]segment.Report, len(publishers))}
	for batch := range slices.Chunk(publishers, perMessage) {
		var response reports
		ctx, cancel := context.WithTimeout(ctx, callTimeout)
		err := m.call(ctx, url+reportsPath, batch, &response)
		cancel()
		if err != nil {
			return member, err
		}
		if response.ID != id || len(response.Reports) != len(batch) {
			return member, fmt.Errorf("indexer %s has responded with %d of %d reports", response.ID, len(response.Reports), len(batch))
		}
		member.Zone, member.IsDamaged = response.Zone, member.IsDamaged || response.IsDamaged
		for i, publisher := range batch {
			member.Reports[publisher] = response.Reports[i]
		}
	}
	return member, nil
}
