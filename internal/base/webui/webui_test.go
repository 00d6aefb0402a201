package webui

import (
	"fmt"
	"html/template"
	"math"
	"net/http"
	"strings"
	"testing"
	"time"
)

// TestPolicyAllowsOnlyDeclaredScripts checks that the Content-Security-Policy allows only the scripts that the page declares.
func TestPolicyAllowsOnlyDeclaredScripts(t *testing.T) {
	h := http.Header{}
	SetHeaders(h)
	if got := h.Get("Content-Security-Policy"); strings.Contains(got, "script-src") || strings.Contains(got, "unsafe") || !strings.Contains(got, "style-src 'sha256-") {
		t.Errorf("without scripts: %s", got)
	}
	SetHeaders(h, CopyJS, "1")
	if got := h.Get("Content-Security-Policy"); strings.Count(got, "'sha256-") != 3 {
		t.Errorf("with two scripts: %s", got)
	}
}

func TestSparkLeavesGaps(t *testing.T) {
	ads := func(n float64) string { return fmt.Sprint(n, " ads") }
	got := string(Spark(`ads & "entries"`, "", time.Hour, 0, ads, []float64{0, 4, math.NaN(), 2, 2, 1}))
	if !strings.Contains(got, `d="M0 99h0l1-98M3 50h0h1l1 24"`) {
		t.Errorf("want two lines: %s", got)
	}
	if !strings.Contains(got, `aria-label="ads &amp; &#34;entries&#34;, at most 4 ads"`) {
		t.Errorf("got %s", got)
	}
	if got := string(Spark("disk", "%", time.Hour, 8, ads, []float64{4, 2})); !strings.Contains(got, `d="M0 50h0l1 24"`) || !strings.Contains(got, "max 4 ads") {
		t.Errorf("want half of the height and less: %s", got)
	}
	for _, few := range [][]float64{nil, {1}, {math.NaN(), 1, math.NaN()}} {
		if got := Spark("few", "", time.Hour, 0, ads, few); got != "" {
			t.Errorf("%v: %s", few, got)
		}
	}
}

// TestUntrustedTextIsEscaped checks that every element escapes untrusted text.
func TestUntrustedTextIsEscaped(t *testing.T) {
	const text = `"><script>/alert`
	for name, got := range map[string]template.HTML{
		"Head": Head(text), "Top": Top("/", Link{text, text}), "Copy": Copy(text, text), "Text": Text(text), "Address": Address(text),
		"Spark": Spark(text, text, time.Hour, 0, func(float64) string { return "" }, []float64{1, 2}),
	} {
		if strings.Contains(string(got), "<script") || strings.Contains(string(got), `"">`) {
			t.Errorf("%s: %s", name, got)
		}
	}
}

func TestBarStaysInside(t *testing.T) {
	for part, want := range map[float64]template.HTML{-1: `width="0.0"`, 0.5: `width="80.0"`, 1.7: `width="160.0"`} {
		if got := Bar("disk", "warn", part, 0.9); !strings.Contains(string(got), string(want)) || !strings.Contains(string(got), `x1="144.0"`) {
			t.Errorf("%v: %s", part, got)
		}
	}
}
