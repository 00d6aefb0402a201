package surface

import (
	"strings"
	"testing"

	"github.com/signpost-index/signpost/api/health"
	"github.com/signpost-index/signpost/internal/testutil/surfacetest"
)

// TestHealthCodesStay checks each health code, with its severity and roles, against doc/surface/health.txt.
func TestHealthCodesStay(t *testing.T) {
	var now []surfacetest.Promise
	for _, d := range health.Definitions() {
		for _, role := range strings.Split(d.Roles, ", ") {
			line := strings.Join([]string{string(d.Code), string(d.Severity), role}, " ")
			now = append(now, surfacetest.Described(line, string(d.Code), d.Meaning))
		}
	}
	surfacetest.Check(t, "health.txt", now)
}
