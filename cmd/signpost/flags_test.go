package main

import (
	"flag"
	"strings"
	"testing"

	"github.com/urfave/cli/v2"
)

// TestSizesAreNeverReadTenfold checks that an ambiguous comma in a size is rejected, because many locales use it as the decimal
// separator.
func TestSizesAreNeverReadTenfold(t *testing.T) {
	for text, want := range map[string]int64{ // the expected size in bytes, or -1 if the text must be rejected because of its comma
		"536870912": 512 << 20, "512MiB": 512 << 20, " 4 GiB ": 4 << 30, "1.5GiB": 3 << 29,
		"1,000,000": 1_000_000, "1,048,576 KiB": 1 << 30, "1,000,000.5": 1_000_000,
		"6,4MiB": -1, "4,5GiB": -1, "1,5TiB": -1, "1,500": -1, "1,500GiB": -1, "1.500,5MiB": -1, "1,000,00": -1, "10000,000,000": -1, ",5GiB": -1,
	} {
		set := flag.NewFlagSet("", flag.ContinueOnError)
		set.String(flagStoreMemory, text, "")
		got, err := byteSize(cli.NewContext(nil, set, nil), flagStoreMemory)
		if want < 0 {
			if err == nil || !strings.Contains(err.Error(), "comma") {
				t.Errorf("%q: got %d, %v, want an error that names the comma", text, got, err)
			}
		} else if got != want || err != nil {
			t.Errorf("%q: got %d, %v, want %d", text, got, err, want)
		}
	}
}
