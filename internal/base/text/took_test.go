package text

import (
	"testing"
	"time"
)

func TestTimesHaveOneUnit(t *testing.T) {
	for d, want := range map[time.Duration]string{
		-time.Second: "0.0 ms", 720 * time.Microsecond: "0.7 ms", 9960 * time.Microsecond: "10 ms", 42 * time.Millisecond: "42 ms",
		1340 * time.Millisecond: "1.3 s", 90 * time.Second: "90 s", 12 * time.Minute: "12 min", 3 * time.Hour: "3 h", 121 * time.Hour: "5 days",
	} {
		if got := Took(d); got != want {
			t.Errorf("%v is %q, want %q", d, got, want)
		}
	}
}
