package secretfile

import (
	"bytes"
	"io"
	"io/fs"
	"os"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/libp2p/go-libp2p/core/crypto"
)

// This file recognizes secrets by their content, so that commands that distribute files can leave them out.

// headBytes is the number of bytes at the start of a file in which Inspect looks for secrets.
const headBytes = 1 << 20

// embedded lists the secrets that have a marker, and may be anywhere in a file. The patterns require a value, so that a text that only
// describes a format does not match. Searching for the marker first is much faster than the pattern.
var embedded = []struct {
	kind    string
	markers []string
	pattern *regexp.Regexp
}{
	{"a join token", []string{"signpost-join-", "SIGNPOST-JOIN-"}, regexp.MustCompile(`(?i)signpost-join-[a-z2-7]{40}`)},
	{"a private key", []string{"PRIVATE KEY-----"}, regexp.MustCompile(`PRIVATE KEY-----(\s|\\[rn])+(Proc-Type:|[A-Za-z0-9+/]{40})`)},
	// Kubo and storetheindex keep their identity keys in this field.
	{"an identity key", []string{`"PrivKey"`}, regexp.MustCompile(`"PrivKey"\s*:\s*"CA[A-Za-z0-9+/]{40}`)},
	{"an admin token", []string{"token="}, regexp.MustCompile(`(?im)^\s*(operator|viewer)[ \t]+\S+[ \t]+token=[!-~]{16}`)},
}

var (
	secretName = regexp.MustCompile(`(?i)(^|[-_.])(token|secret)$|index-secret|admin-token`)
	// oneWord matches the content of a token file, and encodedBytes that of one with 32 random bytes in base64 or hexadecimal.
	oneWord      = regexp.MustCompile(`^\s*[!-~]{16,256}\s*$`)
	encodedBytes = regexp.MustCompile(`^\s*([A-Za-z0-9+/]{43}=|[0-9a-f]{64})\s*$`)
)

// Inspect returns the kind of secret in a file, such as "a join token", or "" if it finds none. It replaces the content of head with the
// bytes that it has read from f. A caller that continues with them uses exactly what was inspected, even if the file changes.
//
// An index secret and a plain admin token are random bytes without a marker. They count only in a file whose name says so, or that other
// users cannot read, which is true of every such file that Signpost has created or used.
func Inspect(f *os.File, head *bytes.Buffer) (kind string, err error) {
	info, err := f.Stat()
	if err != nil {
		return "", err
	}
	head.Reset()
	if _, err := head.ReadFrom(io.LimitReader(f, headBytes)); err != nil {
		return "", err
	}
	return recognize(info, head.Bytes()), nil
}

func recognize(info fs.FileInfo, head []byte) string {
	for _, secret := range embedded {
		hasMarker := slices.ContainsFunc(secret.markers, func(marker string) bool { return bytes.Contains(head, []byte(marker)) })
		if hasMarker && secret.pattern.Match(head) {
			return secret.kind
		}
	}
	if isIdentityKey(head) {
		return "an identity key"
	}
	isNamed := secretName.MatchString(info.Name())
	isPrivate := info.Mode()&othersRead == 0
	switch {
	case len(head) == IndexSecretBytes && (isNamed || isPrivate && !utf8.Valid(head)):
		return "an index secret"
	case isNamed && oneWord.Match(head), isPrivate && encodedBytes.Match(head):
		return "an admin token"
	}
	return ""
}

func isIdentityKey(content []byte) bool {
	const keyTypeField, maxKeyBytes = 0x08, 8 << 10
	if len(content) == 0 || len(content) > maxKeyBytes || content[0] != keyTypeField {
		return false
	}
	_, err := crypto.UnmarshalPrivateKey(content)
	return err == nil
}

// layouts lists the directories that Signpost writes. A directory is of a kind if all the patterns of a row match.
var layouts = []struct {
	kind     string
	patterns []string
}{
	{"the data directory of an index", []string{"identity.key", "members.json"}},
	{"the data directory of an index", []string{"store", "store/FORMAT", "store/rows"}},
	{"the data directory of an index", []string{IndexSecretName, "indexer-1"}},
	{"the data directory of an assigner", []string{"identity.key", "journal"}},
	{"the data directory of a publisher", []string{"identity.key", "manifest", "chain"}},
	{"a backup of an index", []string{".signpost-uploaded", "files"}},
	{"a backup of an index", []string{"snapshots", "files", "snapshots/????????T??????.???Z.json"}},
}

// RecognizeDir returns what Signpost keeps in a directory, such as "a backup of an index", or "" for any other directory. Besides keys,
// such directories have the addresses and the settings of a pool, which may include passwords. entries must be sorted by name.
func RecognizeDir(dir string, entries []fs.DirEntry) string {
	isMissing := func(pattern string) bool {
		if strings.Contains(pattern, "/") {
			matches, _ := fs.Glob(os.DirFS(dir), pattern) // the patterns are valid
			return len(matches) == 0
		}
		_, found := slices.BinarySearchFunc(entries, pattern, func(e fs.DirEntry, name string) int {
			return strings.Compare(e.Name(), name)
		})
		return !found
	}
	for _, layout := range layouts {
		if !slices.ContainsFunc(layout.patterns, isMissing) {
			return layout.kind
		}
	}
	return ""
}
