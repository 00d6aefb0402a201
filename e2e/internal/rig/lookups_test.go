package rig

import (
	"fmt"
	"testing"

	"github.com/signpost-index/signpost/e2e/internal/mix"
)

func TestCheckerRejectsWrongAnswers(t *testing.T) {
	t.Parallel()
	w, err := mix.Uniform(1, 3, 1, 2)
	if err != nil {
		t.Fatal(err)
	}
	c := NewChecker(w)
	record := func(publisher int, metadata string) string {
		return fmt.Sprintf(`{"ContextID":"AQ==","Metadata":%q,"Provider":{"ID":"%s"}}`, metadata, w.Publishers[publisher].ID)
	}
	right := record(0, "gBI=")
	for _, tc := range []struct {
		name, records          string
		providersOK, recordsOK bool
	}{
		{"correct", right, true, true},
		{"empty", "", false, false},
		{"duplicate", right + "," + right, true, false},
		{"stale metadata", record(0, "oBIA"), true, false},
		{"only the optional provider", record(1, "gBI="), false, false},
		{"also the optional provider", right + "," + record(1, "gBI="), true, false},
		{"also a forbidden provider", right + "," + record(2, "gBI="), false, false},
	} {
		body := []byte(`{"MultihashResults":[{"ProviderResults":[` + tc.records + `]}]}`)
		if err := c.CompareProviders(body, map[int]bool{0: true, 1: false}); (err == nil) != tc.providersOK {
			t.Errorf("%s: CompareProviders returned %v, want success: %t", tc.name, err, tc.providersOK)
		}
		want := []mix.Record{{ContextID: []byte{1}, Metadata: []byte{0x80, 0x12}}}
		if err := c.compareRecords(body, want); (err == nil) != tc.recordsOK {
			t.Errorf("%s: compareRecords returned %v, want success: %t", tc.name, err, tc.recordsOK)
		}
	}
	if err := c.CompareProviders(nil, map[int]bool{0: true}); err == nil {
		t.Error("CompareProviders accepted \"not found\" although a provider is required")
	}
}
