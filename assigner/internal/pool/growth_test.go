package pool

import (
	"fmt"
	"testing"
	"time"
)

// TestGrowthCoversRecentWeeks checks that the growth rate reflects only recent weeks, and is unknown during the first day.
func TestGrowthCoversRecentWeeks(t *testing.T) {
	var g growth
	at, bytes := time.Unix(1e9, 0), 0.0
	for hour := range 24 * 60 {
		if rate, known := g.rate(at, int64(bytes)); known != (hour >= 24) {
			t.Fatalf("after %d hours: %v, %v", hour, rate, known)
		}
		g.add(at, int64(bytes))
		at = at.Add(time.Hour)
		if bytes += 1000; hour > 24*30 {
			bytes += 9000
		}
	}
	if rate, _ := g.rate(at, int64(bytes)); fmt.Sprintf("%.1f", rate*3600) != "10000.0" {
		t.Errorf("%.1f bytes an hour, want 10000", rate*3600)
	}
}
