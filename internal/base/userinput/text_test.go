package userinput_test

import (
	"encoding/binary"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/signpost-index/signpost/internal/base/userinput"
)

const clean = "\n# für alle\nfirst word\n  second  word \n"

// saved holds variants of clean, as different editors save it.
var saved = map[string]string{
	"as it is":            clean,
	"byte-order mark":     "\ufeff" + clean,
	"CRLF":                strings.ReplaceAll(clean, "\n", "\r\n"),
	"CR":                  strings.ReplaceAll(clean, "\n", "\r"),
	"non-breaking spaces": strings.ReplaceAll(clean, " ", "\u00a0"),
	"tabs":                strings.ReplaceAll(clean, " ", "\t"),
	"UTF-16LE":            toUTF16(binary.LittleEndian, clean),
	"UTF-16BE":            toUTF16(binary.BigEndian, clean),
	"all of them":         "\ufeff" + strings.NewReplacer("\n", "\r\n", "  ", "\t\u00a0").Replace(clean),
}

// toUTF16 encodes text with a byte-order mark.
func toUTF16(order binary.AppendByteOrder, text string) string {
	var b []byte
	for _, unit := range utf16.Encode([]rune("\ufeff" + text)) {
		b = order.AppendUint16(b, unit)
	}
	return string(b)
}

func TestTextIsNormalized(t *testing.T) {
	for name, text := range saved {
		t.Run(name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "file")
			if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
			if got, err := userinput.ReadFile(path, int64(len(text))); err != nil || string(got) != clean {
				t.Errorf("file: got %q, %v", got, err)
			}
			if _, err := userinput.ReadFile(path, int64(len(text))-1); err == nil || !strings.Contains(err.Error(), path+": more than") {
				t.Errorf("file over the limit: %v", err)
			}
		})
	}
}

func TestWordsKeepTheirHash(t *testing.T) {
	for line, want := range map[string][]string{
		"":                           nil,
		"# all of it":                nil,
		"#all":                       nil,
		" \u00a0# all":               nil,
		"token=ab#cd file=#1 # rest": {"token=ab#cd", "file=#1"},
		"one\t#two":                  {"one"},
	} {
		if got := userinput.Words(line); !slices.Equal(got, want) {
			t.Errorf("%q: got %q, want %q", line, got, want)
		}
	}
}
