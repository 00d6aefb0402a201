package events

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
)

func TestRetriedStepWarnsOncePerOutage(t *testing.T) {
	var out strings.Builder
	l, err := Open("", "", prometheus.NewCounter(prometheus.CounterOpts{Name: "dropped"}), slog.New(slog.NewTextHandler(&out, nil)))
	if err != nil {
		t.Fatal(err)
	}
	for _, failure := range []string{"refused", "refused", "timeout", "", "refused", "refused"} {
		l.Add(Event{Kind: "assign", Publisher: "p", Indexer: "x", Error: failure})
	}
	if got := strings.Count(out.String(), "level=WARN"); got != 2 {
		t.Errorf("got %d warnings for two outages, want 2:\n%s", got, &out)
	}
	if all, _ := l.Find(Query{}); len(all) != 6 {
		t.Errorf("got %d events, want all 6", len(all))
	}
}
