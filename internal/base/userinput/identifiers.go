package userinput

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/mr-tron/base58"
	"github.com/multiformats/go-multiaddr"
	"github.com/multiformats/go-multihash"
)

// Conversions from and to base58 and base36 take quadratic time: a peer ID of 50 kB costs seconds. The functions in this file
// therefore check the length of an identifier before they convert it, and the daemons parse identifiers only through them.
const (
	// MaxPeerBytes is the length of the longest peer ID that a store accepts. Real ones have at most 44 bytes.
	MaxPeerBytes = 128
	// MaxPeerText is the maximum length of a peer ID as text. A real one fits in every base.
	MaxPeerText = 512
	// MaxKeyText is the maximum length of a CID or multihash as text.
	MaxKeyText = 2048
	// MaxMultihashBytes is the maximum length of a binary multihash. In base58, it stays within MaxKeyText.
	MaxMultihashBytes = 1024
	// MaxAddrBytes is the maximum length of a multiaddr in either form. It is also the limit of a store.
	MaxAddrBytes = 16 << 10
)

// ErrTooLong matches the error for an identifier that exceeds its limit. The text of that error names the limit.
var ErrTooLong = errors.New("too long")

// CheckLength returns an error that matches [ErrTooLong] if length exceeds limit. The unit is "bytes" or "characters".
func CheckLength(length, limit int, unit string) error {
	if length > limit {
		return fmt.Errorf("%w: %d %s, limit %d", ErrTooLong, length, unit, limit)
	}
	return nil
}

// Refusal returns the message for a client whose identifier could not be parsed. It is the given text, which clients may depend on,
// followed by the limit if err matches [ErrTooLong].
func Refusal(text string, err error) string {
	if errors.Is(err, ErrTooLong) {
		return text + ": " + err.Error()
	}
	return text
}

// PeerID parses a peer ID in any of its text encodings.
func PeerID(text string) (peer.ID, error) {
	id, err := StoredPeerID(text)
	if err != nil {
		return "", err
	}
	if err := checkPeerBytes(len(id)); err != nil {
		return "", err
	}
	return id, nil
}

// StoredPeerID is like [PeerID], but does not apply MaxPeerBytes. It is for the rules of operators, in which earlier releases have
// stored longer IDs.
func StoredPeerID(text string) (peer.ID, error) {
	if err := CheckLength(len(text), MaxPeerText, "characters"); err != nil {
		return "", fmt.Errorf("failed to parse peer ID: %w", err)
	}
	return peer.Decode(text)
}

// PeerIDFromBytes parses a binary peer ID.
func PeerIDFromBytes(b []byte) (peer.ID, error) {
	if err := checkPeerBytes(len(b)); err != nil {
		return "", err
	}
	return peer.IDFromBytes(b)
}

func checkPeerBytes(length int) error {
	if err := CheckLength(length, MaxPeerBytes, "bytes"); err != nil {
		return fmt.Errorf("failed to parse peer ID: %w", err)
	}
	return nil
}

// CID parses a CID in any base.
func CID(text string) (cid.Cid, error) {
	if err := CheckLength(len(text), MaxKeyText, "characters"); err != nil {
		return cid.Undef, cid.ErrInvalidCid{Err: err}
	}
	return cid.Decode(text)
}

// Link is a CID in a JSON document. It has the same encoding as a [cid.Cid], but is decoded with [CID].
type Link struct{ cid.Cid }

// UnmarshalJSON decodes {"/":text}, or null for an undefined CID.
func (l *Link) UnmarshalJSON(b []byte) (err error) {
	var link *struct {
		Text string `json:"/"`
	}
	if len(b) <= MaxKeyText || json.Unmarshal(b, &link) != nil || link == nil {
		return l.Cid.UnmarshalJSON(b) // it has no long text to convert, and its errors are those of the reference implementation
	}
	l.Cid, err = CID(link.Text)
	return err
}

// Base58Multihash parses a multihash in base58.
func Base58Multihash(text string) (multihash.Multihash, error) {
	if err := CheckLength(len(text), MaxKeyText, "characters"); err != nil {
		return nil, fmt.Errorf("multihash is %w", err)
	}
	b, err := base58.Decode(text) // multihash.FromB58String uses a much slower decoder
	if err != nil {
		return nil, err
	}
	return multihash.Cast(b)
}

// MultihashFromBytes parses a binary multihash. The result aliases b.
func MultihashFromBytes(b []byte) (multihash.Multihash, error) {
	if err := CheckLength(len(b), MaxMultihashBytes, "bytes"); err != nil {
		return nil, fmt.Errorf("multihash is %w", err)
	}
	return multihash.Cast(b)
}

// Multiaddr parses the text of a multiaddr. The peer IDs and certificate hashes in it have the limits of a peer ID.
func Multiaddr(text string) (multiaddr.Multiaddr, error) {
	if err := CheckLength(len(text), MaxAddrBytes, "characters"); err != nil {
		return nil, fmt.Errorf("multiaddr is %w", err)
	}
	previous := ""
	for element := range strings.SplitSeq(text, "/") {
		var err error
		switch {
		case len(element) <= MaxPeerBytes: // no base has fewer characters than bytes
		case previous == "p2p" || previous == "ipfs":
			_, err = PeerID(element)
		case previous == "certhash":
			err = CheckLength(len(element), MaxPeerText, "characters")
		}
		if errors.Is(err, ErrTooLong) {
			return nil, fmt.Errorf("/%s of a multiaddr: %w", previous, err)
		}
		previous = element
	}
	return multiaddr.NewMultiaddr(text)
}

// MultiaddrFromBytes parses a binary multiaddr. The peer IDs in it are checked first, because package multiaddr validates each
// component by converting it to text.
func MultiaddrFromBytes(b []byte) (multiaddr.Multiaddr, error) {
	for rest := b; len(rest) > MaxPeerBytes; {
		code, value, after, ok := cutComponent(rest)
		if !ok {
			break // package multiaddr stops at the same component, and describes the problem
		}
		if code == multiaddr.P_P2P {
			if err := checkPeerBytes(len(value)); err != nil {
				return nil, err
			}
		}
		rest = after
	}
	if err := CheckLength(len(b), MaxAddrBytes, "bytes"); err != nil {
		return nil, fmt.Errorf("multiaddr is %w", err)
	}
	return multiaddr.NewMultiaddrBytes(b)
}

// cutComponent splits the first component off a binary multiaddr. ok is false if it is truncated or has an unknown protocol.
func cutComponent(b []byte) (code int, value, rest []byte, ok bool) {
	code, n, err := multiaddr.ReadVarintCode(b)
	protocol := multiaddr.ProtocolWithCode(code)
	if err != nil || protocol.Code == 0 {
		return 0, nil, nil, false
	}
	b = b[n:]
	size := protocol.Size / 8
	if protocol.Size == multiaddr.LengthPrefixedVarSize {
		size, n, err = multiaddr.ReadVarintCode(b)
		b = b[n:]
	}
	if err != nil || size > len(b) {
		return 0, nil, nil, false
	}
	return code, b[:size], b[size:], true
}
