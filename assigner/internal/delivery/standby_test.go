package delivery

import (
	"strings"
	"testing"
)

func TestStandbyTakesOverAndYields(t *testing.T) {
	for _, tc := range []struct{ name, checks, states string }{
		{"a primary that answers is left alone", "+++++", "....."},
		{"three misses in a row", "---", "..A"},
		{"two are not enough", "--+--+", "......"},
		{"one that was never there", "----", "..AA"},
		{"three answers in a row give it back", "---+++", "..AAA."},
		{"two do not", "---++-++-", "..AAAAAAA"},
		{"over and over", "---+++---+++", "..AAA...AAA."},
	} {
		s := NewStandby(StandbyConfig{Changed: func() {}, Metrics: NewMetrics(nil)})
		var got strings.Builder
		for _, check := range tc.checks {
			s.recordCheck(check == '+')
			if s.Active() {
				got.WriteByte('A')
			} else {
				got.WriteByte('.')
			}
		}
		if got.String() != tc.states {
			t.Errorf("%s: %s gives %s, want %s", tc.name, tc.checks, got.String(), tc.states)
		}
	}
}
