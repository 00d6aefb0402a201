package replication

import (
	"bytes"
	"errors"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/signpost-index/signpost/store"
)

// randomPage returns the postings of a thousand items in one 256th of the hash space.
func randomPage(postings int) []store.ItemPosting {
	source := rand.NewChaCha8([32]byte{1})
	page := make([]store.ItemPosting, postings)
	for i := range page {
		_, _ = source.Read(page[i].Hash[1:]) // it never fails
		page[i].ID = 1<<40 + source.Uint64()%1000
	}
	slices.SortFunc(page, func(a, b store.ItemPosting) int { return bytes.Compare(a.Hash[:], b.Hash[:]) })
	return page
}

func TestPostingsSurviveTheirEncoding(t *testing.T) {
	unsorted := []store.ItemPosting{{Hash: store.Hash{0xff, 9: 1}, ID: math.MaxUint64}, {ID: 0}, {ID: 7}}
	for _, want := range [][]store.ItemPosting{nil, unsorted, randomPage(1000)} {
		got, err := decodePostings(nil, encodePostings(nil, want))
		if err != nil || !slices.Equal(got, want) {
			t.Errorf("got %d postings and the error %v, want the same %d", len(got), err, len(want))
		}
	}
}

func TestTruncatedPostingsAreNeverWrong(t *testing.T) {
	page := randomPage(10)
	encoded := encodePostings(nil, page)
	for length := range encoded {
		got, err := decodePostings(nil, encoded[:length])
		if !errors.Is(err, store.ErrInvalid) && !slices.Equal(got, page[:len(got)]) {
			t.Errorf("%d bytes: got %v and the error %v, want a prefix of the page or ErrInvalid", length, got, err)
		}
	}
}

func TestEncodedPostingsAreSmall(t *testing.T) {
	const postings, limit = 100_000, 10.2
	if got := float64(len(encodePostings(nil, randomPage(postings)))) / postings; got > limit {
		t.Errorf("got %.1f bytes per posting, want at most %.1f", got, limit)
	}
}
