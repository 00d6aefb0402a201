package find

import (
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"net/url"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/internal/base/userinput"
)

// maxShown is the maximum number of input characters quoted in an error.
const maxShown = 80

var (
	errBadMultihash = errors.New("input is not a valid base58 or hex encoded multihash")
	errNoKey        = errors.New("neither a CID nor a multihash in base58 or hex")
)

// ParseMultihash parses a multihash in base58 or, failing that, in hex.
func ParseMultihash(s string) (multihash.Multihash, error) {
	if err := userinput.CheckLength(len(s), userinput.MaxKeyText, "characters"); err != nil {
		return nil, fmt.Errorf("%w: %w", errBadMultihash, err)
	}
	if mh, err := userinput.Base58Multihash(s); err == nil {
		return mh, nil
	}
	if b, err := hex.DecodeString(s); err == nil {
		if mh, err := multihash.Cast(b); err == nil {
			return mh, nil
		}
	}
	return nil, errBadMultihash
}

// pastedText matches text that was pasted with surrounding quotes or angle brackets, or with trailing punctuation.
var pastedText = regexp.MustCompile("^[\"'`<](.+)[\"'`>][,;.]?$|^([^/]+)[,;.]$")

// ParseCID extracts a CID from user input. It ignores surrounding spaces, quotes and angle brackets, and accepts these
// forms:
//
//	CID                      also with a path below it: CID/a/b
//	ipfs://CID, /ipfs/CID    also with a path, and with percent-encoding
//	https://HOST/ipfs/CID    the URL of a gateway; /cid/CID is that of an index
//	https://CID.ipfs.HOST    the URL of a gateway with subdomains
//
// It also accepts a multihash in base58, hex, or base64 (as in JSON responses), and returns it as the CID of a raw
// block. The second result is the path that follows the CID, or "" if there is none. If s is recognizable as something
// else, such as a peer ID, the error explains that.
func ParseCID(s string) (c cid.Cid, below string, err error) {
	key := strings.TrimSpace(s)
	if inner := pastedText.FindStringSubmatch(key); inner != nil {
		key = strings.TrimSpace(inner[1] + inner[2])
	}
	if c, err = readKey(key); errors.Is(err, errNoKey) {
		if key, below, err = cutKey(key); err == nil {
			c, err = readKey(key)
		}
	}
	if err != nil {
		return cid.Undef, "", fmt.Errorf("%q is %w", api.PlainText(s, maxShown), err)
	}
	return c, below, nil
}

// ParseKey is like [ParseCID], but returns only the multihash, and rejects input with a path after the CID.
func ParseKey(s string) (multihash.Multihash, error) {
	c, below, err := ParseCID(s)
	if err == nil && below != "" {
		err = fmt.Errorf("%q is a path below a CID: give only the CID", api.PlainText(s, maxShown))
	}
	if err != nil {
		return nil, err
	}
	return c.Hash(), nil
}

// readKey parses a CID or multihash. Its error messages complete the sentence "<input> is ...".
func readKey(s string) (cid.Cid, error) {
	c, err := userinput.CID(s)
	if err != nil {
		mh, err := ParseMultihash(s)
		if err != nil && len(s) <= userinput.MaxKeyText {
			b, _ := base64.StdEncoding.DecodeString(s)
			mh, err = multihash.Cast(b)
		}
		if err != nil {
			return cid.Undef, errNoKey
		}
		c = cid.NewCidV1(cid.Raw, mh)
		if _, err := peer.ID(mh).ExtractPublicKey(); err == nil {
			c = cid.NewCidV1(cid.Libp2pKey, mh)
		}
	}
	if c.Type() == cid.Libp2pKey {
		return cid.Undef, errors.New("a peer ID, which names a provider or publisher, not content")
	}
	return c, nil
}

// cutKey splits a path or URL into the text of a CID and the path that follows it. Its error messages complete the
// sentence "<input> is ...".
func cutKey(s string) (key, below string, err error) {
	if !strings.Contains(s, "/") {
		s = unescaped(s) // the slashes may be percent-encoded too
	}
	if scheme, rest, ok := strings.Cut(s, ":"); ok && strings.EqualFold(scheme, "ipfs") && !strings.HasPrefix(rest, "/") {
		s = rest
	}
	kind, rest, isURL := strings.Cut(s, ":/") // match one slash, because path cleaning collapses "//"
	if isURL && !strings.Contains(kind, "/") {
		rest, _, _ = strings.Cut(rest, "#")
		rest, _, _ = strings.Cut(rest, "?")
	} else {
		kind, rest = "", s
	}
	words := strings.FieldsFunc(unescaped(rest), func(r rune) bool { return r == '/' })
	if len(words) == 0 {
		return "", "", errNoKey
	}
	name, host, _ := strings.Cut(words[0], ".") // for subdomain gateways
	label, _, _ := strings.Cut(host, ".")
	before := slices.IndexFunc(words, func(w string) bool { return isIPFS(w) || strings.EqualFold(w, "cid") })
	switch {
	case isCID(words[0]):
	case isCID(name) && isIPFS(label), strings.EqualFold(label, "ipns"):
		kind, words[0] = label, name
	case before >= 0 && before+1 < len(words):
		kind, words = words[before], words[before+1:]
	}
	switch strings.ToLower(kind) {
	case "ipns":
		return "", "", errors.New("an IPNS name: resolve it, and look up the resulting CID")
	case "http", "https":
		return "", "", errors.New("a URL without /ipfs/CID")
	case "":
		if _, err := userinput.Multiaddr(s); err == nil {
			return "", "", errors.New("a multiaddr, which is the address of a peer and does not identify content")
		}
	}
	if n := strings.IndexAny(words[0], "?#"); n >= 0 {
		words[0] = words[0][:n]
	}
	return words[0], strings.Join(words[1:], "/"), nil
}

// unescaped decodes the percent-encoding in s. It returns s unchanged if the encoding is invalid.
func unescaped(s string) string {
	if plain, err := url.PathUnescape(s); err == nil {
		return plain
	}
	return s
}

// isIPFS reports whether a path element or host label is the "ipfs" or "ipns" namespace.
func isIPFS(word string) bool {
	return strings.EqualFold(word, "ipfs") || strings.EqualFold(word, "ipns")
}

func isCID(s string) bool {
	_, err := userinput.CID(s)
	return err == nil
}

// requestedCID parses the CID in a request and returns its multihash.
func requestedCID(s string) (multihash.Multihash, error) {
	return parseRequestKey(s, func(s string) (multihash.Multihash, error) {
		c, err := userinput.CID(s)
		if err != nil {
			return nil, err
		}
		return c.Hash(), nil
	})
}

// parseRequestKey parses the key in a request. It tries these steps in order:
//
//   - the given parser, which handles the format that programs send;
//   - ParseCID, which handles pasted input;
//   - the given parser on the last path element only, as the reference implementation does.
func parseRequestKey(s string, read func(string) (multihash.Multihash, error)) (multihash.Multihash, error) {
	if mh, err := read(s); err == nil {
		return mh, nil
	}
	c, _, err := ParseCID(s)
	switch {
	case err == nil:
		return c.Hash(), nil
	case errors.Is(err, errNoKey):
		return read(path.Base(s))
	}
	return nil, err
}

// zeroLength reports whether mh has an empty digest.
func zeroLength(mh multihash.Multihash) bool {
	decoded, err := multihash.Decode(mh)
	return err == nil && decoded.Length == 0
}
