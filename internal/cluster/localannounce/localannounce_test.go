package localannounce

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"reflect"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"

	"github.com/signpost-index/signpost/announce/message"
)

const (
	ownURL    = "https://own.example/announce"
	publisher = "12D3KooWF2uBBKjGJA7LqUWjAcXcnwkAjXjBQDKFTafDkfgCUJDw"
)

var errNetwork = errors.New("the announce was sent over the network")

func network(context.Context, string, message.Announce) error { return errNetwork }

func announce(t *testing.T, addr string) message.Announce {
	id, err := peer.Decode(publisher)
	if err != nil {
		t.Fatal(err)
	}
	return message.Announce{
		Head:      cid.MustParse("baguqeeratsm35tbc7ggbqj3hgt4s2lcyzmncs2wzlxalu7gjc7t5kv3l4mbq"),
		Publisher: peer.AddrInfo{ID: id, Addrs: []multiaddr.Multiaddr{multiaddr.StringCast(addr)}},
	}
}

// handlerTransport passes requests to a handler without a network, which synctest requires.
type handlerTransport struct{ http.Handler }

func (h handlerTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	return w.Result(), nil
}

func TestLinkHasTheResultsOfHTTP(t *testing.T) {
	statusOf := func(err error) int {
		if response, ok := errors.AsType[*message.StatusError](err); ok {
			return response.Code
		}
		return 0
	}
	for _, result := range []error{nil, message.ErrNotAllowed, errors.Join(message.ErrUnavailable, errors.New("busy")), errors.New("other")} {
		for _, addr := range []string{"/dns/a.example/tcp/80/http", "/dns/a.example/tcp/80/http/p2p/" + publisher} {
			synctest.Test(t, func(t *testing.T) {
				var received []message.Announce
				receive := func(_ context.Context, an message.Announce) error {
					received = append(received, an)
					return result
				}
				overHTTP := message.NewSender(&http.Client{Transport: handlerTransport{message.NewHandler(receive)}}).Send
				link := New(func() string { return ownURL })
				go link.Serve(t.Context(), receive)
				synctest.Wait()

				got := link.Before(overHTTP)(t.Context(), ownURL, announce(t, addr))
				want := overHTTP(t.Context(), ownURL, announce(t, addr))
				if (got == nil) != (want == nil) || statusOf(got) != statusOf(want) {
					t.Errorf("the indexer returned %v: got %v, want %v", result, got, want)
				}
				if len(received) != 2 || !reflect.DeepEqual(received[0], received[1]) {
					t.Errorf("address %s: the indexer received %+v, want two equal announces", addr, received)
				}
			})
		}
	}
}

func TestLinkIsUsedOnlyForTheRunningIndexer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		link := New(func() string { return ownURL })
		check := func(when, url string, want error) {
			t.Helper()
			synctest.Wait()
			if got := link.Before(network)(t.Context(), url, announce(t, "/dns/a.example/tcp/80/http")); !errors.Is(got, want) {
				t.Errorf("%s: got %v, want %v", when, got, want)
			}
		}
		check("before the start", ownURL, errNetwork)
		for range 2 { // an indexer can be opened again
			ctx, stop := context.WithCancel(t.Context())
			go link.Serve(ctx, func(context.Context, message.Announce) error { return nil })
			check("while it runs", ownURL, nil)
			check("for another indexer", "https://other.example/announce", errNetwork)
			stop()
			check("after the stop", ownURL, errNetwork)
		}
	})
}

func TestHungIndexerDoesNotBlockTheSender(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		link := New(func() string { return ownURL })
		serving, stop := context.WithCancel(t.Context())
		disk, stopped := make(chan struct{}), make(chan struct{})
		go func() {
			defer close(stopped)
			link.Serve(serving, func(context.Context, message.Announce) error {
				<-disk
				return nil
			})
		}()
		synctest.Wait()

		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := link.Before(network)(ctx, ownURL, announce(t, "/dns/a.example/tcp/80/http")); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("got %v, want a timeout", err)
		}
		stop()
		synctest.Wait()
		select {
		case <-stopped:
			t.Error("Serve has returned during a call, so the store could be closed while it is in use")
		default:
		}
		close(disk)
		<-stopped
	})
}
