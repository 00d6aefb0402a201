package fanout

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"net/http/httptest"
	"slices"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/api/find"
)

// scripted is a fake indexer. Each lookup first calls the hook in the field "before", and then yields one result for each context ID in
// contexts.
type scripted struct {
	find.Finder
	before   func() error
	contexts []string
}

func (s *scripted) Find(_ context.Context, mh multihash.Multihash) iter.Seq2[find.ProviderResult, error] {
	return func(yield func(find.ProviderResult, error) bool) {
		if s.before != nil {
			if err := s.before(); err != nil {
				yield(find.ProviderResult{}, err)
				return
			}
		}
		for _, id := range s.contexts {
			if !yield(find.ProviderResult{ContextID: []byte(id), Provider: &peer.AddrInfo{ID: peer.ID(mh)}}, nil) {
				return
			}
		}
	}
}

// overLine serves s and returns a backend for it. If multiplexed is set, the backend has an established multiplexed connection.
func overLine(t *testing.T, name string, s *scripted, multiplexed bool) Backend {
	t.Helper()
	server := httptest.NewServer(find.NewHandler(s, find.Config{AllowAnonymousLines: func() bool { return multiplexed }}))
	t.Cleanup(server.Close)
	client, err := find.NewClient(server.URL, server.Client())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { client.Close() })
	client.UseLine("")
	limit := time.After(time.Minute)
	for tick := time.Tick(time.Millisecond); multiplexed && client.Start(t.Context(), mh) == nil; {
		select {
		case <-tick:
		case <-limit:
			t.Fatal("got no multiplexed connection")
		}
	}
	return Backend{Name: name, Finder: client}
}

// TestMultiplexedBackendFailureIsIsolated checks that the results of healthy backends are neither lost nor delayed when the first
// backend is slow, hangs or fails.
func TestMultiplexedBackendFailureIsIsolated(t *testing.T) {
	var many []string
	for n := range 2000 {
		many = append(many, fmt.Sprint("first ", n))
	}
	for name, c := range map[string]struct {
		contexts []string
		err      error
		blocks   string // how long the first backend blocks: "until a result" has arrived from another backend, or "forever"
		httpOnly bool
		want     int // expected number of results; 0 if the error makes them irrelevant
		wantErr  string
	}{
		"misses":       {want: 2},
		"replicates":   {contexts: []string{"b", "first"}, want: 3},
		"needs HTTP":   {contexts: many, want: len(many) + 2},
		"only HTTP":    {contexts: []string{"first"}, httpOnly: true, want: 3},
		"is slow":      {contexts: []string{"first"}, blocks: "until a result", want: 3},
		"hangs":        {blocks: "forever", want: 2, wantErr: "no answer from a"},
		"fails":        {err: errors.New("disk"), want: 2, wantErr: "no answer from a"},
		"denies a key": {err: &find.DeniedError{Kind: find.DenyMultihash, Reason: "court"}, wantErr: "denied: court"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			gotResult := make(chan struct{})
			first := &scripted{contexts: c.contexts, before: func() error {
				switch c.blocks {
				case "forever":
					<-t.Context().Done()
				case "until a result":
					select {
					case <-gotResult:
					case <-t.Context().Done():
					}
				}
				return c.err
			}}
			f := New(Config{Timeout: time.Minute, Backends: []Backend{
				overLine(t, "a", first, !c.httpOnly),
				overLine(t, "b", &scripted{contexts: []string{"b"}}, true),
				overLine(t, "c", &scripted{contexts: []string{"c"}}, true),
			}})
			if c.blocks != "forever" {
				f.pace.Store(int64(time.Second)) // raises the adaptive timeout, so that the test passes on a busy machine
			}
			var got []string
			gotErr := ""
			for r, err := range f.Find(t.Context(), mh) {
				if err != nil {
					gotErr = err.Error()
					continue
				}
				if got = append(got, string(r.ContextID)); len(got) == 1 {
					close(gotResult)
				}
			}
			if gotErr != c.wantErr {
				t.Errorf("got error %q, want %q", gotErr, c.wantErr)
			}
			if c.want > 0 && (len(got) != c.want || !slices.Contains(got, "b") || !slices.Contains(got, "c")) {
				t.Errorf("got %d results, want %d including b and c", len(got), c.want)
			}
		})
	}
}
