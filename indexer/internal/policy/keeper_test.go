package policy

import (
	"log/slog"
	"testing"

	"github.com/libp2p/go-libp2p/core/test"
)

type storedRules struct {
	Store
	encoded []byte
}

func (s *storedRules) Policy() ([]byte, error) { return s.encoded, nil }

func (s *storedRules) SetPolicy(encoded []byte) error {
	s.encoded = encoded
	return nil
}

// An unrelated change stores the rules, which must not make the setting permanent.
func TestAnyPublisherIsNotStored(t *testing.T) {
	publisher, provider, blocked := test.RandPeerIDFatal(t), test.RandPeerIDFatal(t), test.RandPeerIDFatal(t)
	store := new(storedRules)
	for _, anyPublisher := range []bool{true, false} {
		k, err := Open(Config{Store: store, AnyPublisher: anyPublisher, Changed: func(Change) {}, Log: slog.New(slog.DiscardHandler)})
		if err != nil {
			t.Fatal(err)
		}
		if anyPublisher {
			if err := k.SetAllowed(blocked, false); err != nil {
				t.Fatal(err)
			}
		}
		if got := k.MayPublish(publisher, provider); got != anyPublisher || k.Allowed(blocked) {
			t.Errorf("AnyPublisher is %v: got MayPublish %v and Allowed %v for the blocked peer", anyPublisher, got, k.Allowed(blocked))
		}
	}
}
