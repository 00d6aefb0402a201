// Package segment names the entries of a publisher's log. A name means the same at all members of a pool, so they can compare what they
// have by comparing numbers. doc/engineers/replication.md describes the design.
//
// The package knows nothing about advertisements or chains, and must stay that way: it is all that the planner and the frontend need.
package segment

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"
	"time"
)

// Time is a reading of a hybrid logical clock, in microseconds since the Unix epoch. The clock follows the wall clock, but is always
// later than every Time that its machine has seen.
type Time int64

// TimeOf converts a reading of the wall clock. It drops fractions of a millisecond, which would only take up space in stored entries.
func TimeOf(wall time.Time) Time { return Time(wall.UnixMilli() * 1000) }

// Next returns the next reading of a clock whose latest reading was t.
func (t Time) Next(wall time.Time) Time { return max(t+1, TimeOf(wall)) }

// Wall returns the wall-clock time that t approximates, or the zero time if t is 0.
func (t Time) Wall() time.Time {
	if t == 0 {
		return time.Time{}
	}
	return time.UnixMicro(int64(t))
}

// ID identifies a segment, which is a run of log entries that one process has written. A segment is never reopened.
type ID struct {
	Born  Time
	Nonce uint64 // random, so that a restored or cloned disk never repeats a name
}

// Compare orders segments by the time of their birth.
func (s ID) Compare(t ID) int {
	return cmp.Or(cmp.Compare(s.Born, t.Born), cmp.Compare(s.Nonce, t.Nonce))
}

func (s ID) String() string { return fmt.Sprintf("%d-%x", s.Born, s.Nonce) }

// MarshalText returns the result of String.
func (s ID) MarshalText() ([]byte, error) { return []byte(s.String()), nil }

// UnmarshalText is the inverse of MarshalText.
func (s *ID) UnmarshalText(text []byte) error {
	born, nonce, _ := strings.Cut(string(text), "-")
	time, bornErr := strconv.ParseInt(born, 10, 64)
	n, nonceErr := strconv.ParseUint(nonce, 16, 64)
	if bornErr != nil || nonceErr != nil {
		return fmt.Errorf("%.40q is not the ID of a segment", text)
	}
	*s = ID{Born: Time(time), Nonce: n}
	return nil
}

// Name identifies one entry for ever. The entries of a segment are numbered from 1.
type Name struct {
	Segment ID
	N       uint32
}

// Compare orders names by segment, and then by number.
func (a Name) Compare(b Name) int { return cmp.Or(a.Segment.Compare(b.Segment), cmp.Compare(a.N, b.N)) }

// IsZero reports whether the name refers to no entry.
func (a Name) IsZero() bool { return a.N == 0 }

func (a Name) String() string { return fmt.Sprintf("%s/%d", a.Segment, a.N) }

// Lengths describes a set of names: the first n of each segment.
type Lengths map[ID]uint32
