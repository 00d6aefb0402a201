package harness

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"testing"
)

// MetricIs returns an error unless a daemon's metric has the given value.
func MetricIs(base, name string, want int) error {
	a, err := Get(base+"/metrics", "")
	if err == nil && !strings.Contains(string(a.Body), fmt.Sprintf("\n%s %d\n", name, want)) {
		err = errors.New("it is not so")
	}
	return err
}

// Metric returns the sum of the series whose lines start with name.
func Metric(t *testing.T, page []byte, name string) (sum float64) {
	t.Helper()
	for lines := bufio.NewScanner(bytes.NewReader(page)); lines.Scan(); {
		line, ok := strings.CutPrefix(lines.Text(), name)
		if !ok {
			continue
		}
		v, err := strconv.ParseFloat(line[strings.LastIndexByte(line, ' ')+1:], 64)
		if err != nil {
			t.Fatalf("metric %s: %v", lines.Text(), err)
		}
		sum += v
	}
	return sum
}
