package segment_test

import (
	"bytes"
	"encoding/gob"
	"encoding/json"
	"maps"
	"math"
	"reflect"
	"testing"

	"github.com/signpost-index/signpost/internal/content/segment"
)

var holdings = segment.Holdings{
	{Born: 1_800_000_000_000_000, Nonce: math.MaxUint64}: {
		Applied: math.MaxUint32, Live: 2, Have: 3, Needs: 4, Items: 5, LiveItems: 6, Bytes: math.MaxUint64, LogBytes: 8, IsLeaving: true,
	},
	{Born: 1_800_000_000_000_000, Nonce: 1}: {IsIncoming: true},
	{Born: -1}:                              {},
}

func TestReportSurvivesJSONAndGob(t *testing.T) {
	for _, want := range []segment.Report{{}, {Role: segment.Owner, Segments: holdings}} {
		var fromJSON, fromGob segment.Report
		text, err := json.Marshal(want)
		if err == nil {
			err = json.Unmarshal(text, &fromJSON)
		}
		if err != nil || !reflect.DeepEqual(fromJSON, want) {
			t.Errorf("JSON: got %+v, %v, want %+v", fromJSON, err, want)
		}

		var message bytes.Buffer
		if err = gob.NewEncoder(&message).Encode(want); err == nil {
			err = gob.NewDecoder(&message).Decode(&fromGob)
		}
		if err != nil || !reflect.DeepEqual(fromGob, want) {
			t.Errorf("gob: got %+v, %v, want %+v", fromGob, err, want)
		}
	}
}

func TestTruncatedSegmentIsRefused(t *testing.T) {
	encoded, _ := segment.Lengths{{Born: 1000, Nonce: 7}: 1000}.MarshalBinary()
	for size := 1; size < len(encoded); size++ {
		var got segment.Lengths
		if err := got.UnmarshalBinary(encoded[:size]); err == nil {
			t.Errorf("%d of %d bytes: got %v, want an error", size, len(encoded), got)
		}
	}
}

func FuzzHoldings(f *testing.F) {
	seed, _ := holdings.MarshalBinary()
	f.Add(seed)
	f.Fuzz(func(t *testing.T, b []byte) {
		var want, got segment.Holdings
		if want.UnmarshalBinary(b) != nil {
			return
		}
		again, _ := want.MarshalBinary()
		if err := got.UnmarshalBinary(again); err != nil || !maps.Equal(got, want) {
			t.Errorf("got %v, %v, want %v", got, err, want)
		}
	})
}
