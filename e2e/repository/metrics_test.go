package repository

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// TestMonitoringNamesMetricsThatExist checks that every metric that the docs mention exists.
func TestMonitoringNamesMetricsThatExist(t *testing.T) {
	made, found := metricNames(t), 0
	for _, page := range pages(t) {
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

// metricNames returns the names of all metrics, as listed in surface/metrics.txt. A test in e2e/surface checks that this file matches the
// code.
func metricNames(t *testing.T) (names []string) {
	t.Helper()
	list, err := os.ReadFile("surface/metrics.txt")
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(list)) {
		names = append(names, strings.Fields(line)[0])
	}
	return names
}
