// Package userinput normalizes input from users, such as text files saved by any editor, URLs without a scheme, and
// paths that start with "~". It also parses the identifiers that come from other programs, within limits on their length. CIDs
// that a user has pasted are parsed by package api/find.
package userinput

import (
	"bytes"
	"fmt"
	"io"
	"net/netip"
	"os"
	"slices"
	"strings"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// ReadFile reads a text file and normalizes it like [ReadAll]. It fails if the file is larger than limit bytes. Its
// errors include the path.
func ReadFile(path string, limit int64) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	text, err := ReadAll(f, limit)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return text, nil
}

// ReadAll reads all of r and normalizes it with [Decode] and [Clean]. It fails if there are more than limit bytes.
func ReadAll(r io.Reader, limit int64) ([]byte, error) {
	text, err := io.ReadAll(io.LimitReader(r, limit+1))
	if err == nil && int64(len(text)) > limit {
		err = fmt.Errorf("more than %d bytes", limit)
	}
	if err != nil {
		return nil, err
	}
	text, err = io.ReadAll(Decode(bytes.NewReader(text)))
	return Clean(text), err
}

// Decode converts text that starts with a byte-order mark to UTF-8 without that mark. It leaves other text unchanged.
func Decode(r io.Reader) io.Reader { return transform.NewReader(r, unicode.BOMOverride(transform.Nop)) }

// whitespaceReplacer normalizes the line endings and whitespace that different editors write.
var whitespaceReplacer = strings.NewReplacer("\r\n", "\n", "\r", "\n", "\t", " ", "\u00a0", " ", "\ufeff", "")

// Clean converts line endings to LF, and replaces tabs and non-breaking spaces with spaces. It also removes the byte-order marks that
// remain where files were concatenated.
func Clean(text []byte) []byte { return []byte(whitespaceReplacer.Replace(string(text))) }

// Words splits a line into words and drops any comment. A # starts a comment only at the start of a word.
func Words(line string) []string {
	words := strings.Fields(line)
	if n := slices.IndexFunc(words, func(w string) bool { return w[0] == '#' }); n >= 0 {
		words = words[:n]
	}
	return words
}

// URL trims s and adds "http://" if it has no scheme, as in "host:3000" or "host/path".
func URL(s string) string {
	s = strings.TrimSpace(s)
	scheme, _, _ := strings.Cut(s, ":")
	if s == "" || strings.Contains(s, "://") || strings.EqualFold(scheme, "http") || strings.EqualFold(scheme, "https") {
		return s // "http:/host" is a typo, not a host named http
	}
	return "http://" + s
}

// LocalHost reports whether host, which has no port, is "localhost" or a loopback address. It returns false for other
// names, because they could resolve to anything.
func LocalHost(host string) bool {
	ip, err := netip.ParseAddr(host)
	return strings.EqualFold(host, "localhost") || err == nil && ip.Unmap().IsLoopback()
}
