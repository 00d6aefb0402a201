// Package userinput normalizes input from users, such as text files saved by any editor, URLs without a scheme, and
// paths that start with "~". It also parses the identifiers that come from other programs, within limits on their length. CIDs
// that a user has pasted are parsed by package api/find.
package userinput

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os"
	"slices"
	"strings"
)

var errUTF16 = errors.New("it is UTF-16 or binary: save it as UTF-8")

// ReadFile reads a text file and normalizes it with [Clean]. It fails if the file is larger than limit bytes. Its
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

// ReadAll reads all of r and normalizes it with [Clean]. It fails if there are more than limit bytes.
func ReadAll(r io.Reader, limit int64) ([]byte, error) {
	text, err := io.ReadAll(io.LimitReader(r, limit+1))
	if err == nil && int64(len(text)) > limit {
		err = fmt.Errorf("more than %d bytes", limit)
	}
	if err != nil {
		return nil, err
	}
	return Clean(text)
}

// whitespaceReplacer normalizes the line endings and whitespace that different editors write.
var whitespaceReplacer = strings.NewReplacer("\r\n", "\n", "\r", "\n", "\t", " ", "\u00a0", " ")

// Clean removes a UTF-8 byte-order mark, converts line endings to LF, and replaces tabs and non-breaking spaces with
// spaces. It returns an error for UTF-16 text.
func Clean(text []byte) ([]byte, error) {
	// UTF-16 text starts with a byte-order mark, or has a zero in its first two bytes if it starts with ASCII.
	if len(text) > 1 && (text[0] == 0 || text[1] == 0) || bytes.HasPrefix(text, []byte{0xff, 0xfe}) ||
		bytes.HasPrefix(text, []byte{0xfe, 0xff}) {
		return nil, errUTF16
	}
	return []byte(whitespaceReplacer.Replace(strings.TrimPrefix(string(text), "\ufeff"))), nil
}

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
