package repository

import (
	"regexp"
	"slices"
	"testing"
)

// TestMonitoringNamesMetricsThatExist checks that every metric that the docs mention exists. The changelog also names those that a
// release has removed.
func TestMonitoringNamesMetricsThatExist(t *testing.T) {
	made, found := metricNames(t), 0
	for _, page := range pages(t) {
		if page == "CHANGELOG.md" {
			continue
		}
		for _, m := range regexp.MustCompile("`(signpost_[a-z0-9_]+)[`{]").FindAllStringSubmatch(read(t, page), -1) {
			if found++; !slices.Contains(made, m[1]) {
				t.Errorf("%s has %s, the code does not", page, m[1])
			}
		}
	}
	if found < len(made) {
		t.Errorf("found %d metrics on the pages, and there are %d", found, len(made))
	}
}

// metricNames returns the names of all metrics. A test in e2e/surface keeps their page up to date.
func metricNames(t *testing.T) (names []string) {
	t.Helper()
	for _, row := range regexp.MustCompile("(?m)^\\| `(signpost_\\w+)` ").FindAllStringSubmatch(read(t, "reference/metrics.md"), -1) {
		names = append(names, row[1])
	}
	return names
}
