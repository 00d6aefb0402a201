package delivery

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/signpost-index/signpost/announce/message"
	"github.com/signpost-index/signpost/assigner/internal/announcetest"
)

func TestForwardJournalKeepsWhatThePrimaryHasNotAccepted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newJournalCase(t)
		c.open()
		c.mustKeep(1, "a")
		c.mustKeep(2, "b")
		c.Close()

		for _, round := range []struct {
			accepted string
			left     []string
		}{{"a", []string{"2@b"}}, {"b", nil}} {
			links := Links{Send: func(_ context.Context, _ string, an message.Announce) error {
				if announcetest.Word(an.Head) != round.accepted {
					return errors.New("no response")
				}
				return nil
			}}
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			err := ForwardJournal(ctx, c.cfg.Dir, "http://primary", links, time.Second, slog.New(slog.DiscardHandler))
			if timedOut := ctx.Err() != nil; err != nil || timedOut != (len(round.left) > 0) {
				t.Errorf("accepting %s: got the error %v, and the context has the error %v", round.accepted, err, ctx.Err())
			}
			cancel()
			if got := c.open(); !slices.Equal(got, round.left) {
				t.Errorf("accepting %s: the journal has %v, want %v", round.accepted, got, round.left)
			}
			c.Close()
		}
	})
}
