package message

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/ipfs/go-cid"
	"github.com/multiformats/go-multiaddr"
	cbg "github.com/whyrusleeping/cbor-gen"

	"github.com/signpost-index/signpost/internal/base/userinput"
)

// These limits match the decoder of the reference implementation (announce/message in github.com/ipni/go-libipni), so
// that all indexers accept the same messages.
const (
	maxAddrs      = 8192
	maxByteString = 2 << 20
	maxTextBytes  = 8192
	maxCidBytes   = 512
	minElements   = 3
	maxElements   = 4
	cborNull      = 0xf6
)

// EncodeCBOR returns the canonical CBOR encoding of the message. It returns an error if the message has no CID or
// exceeds a limit that receivers enforce.
func (m *Message) EncodeCBOR() ([]byte, error) {
	if err := m.check(); err != nil {
		return nil, err
	}
	elements := uint64(minElements)
	if m.OrigPeer != "" {
		elements = maxElements
	}
	var b bytes.Buffer
	err := errors.Join(cbg.CborWriteHeader(&b, cbg.MajArray, elements), cbg.WriteCid(&b, m.Cid),
		cbg.CborWriteHeader(&b, cbg.MajArray, uint64(len(m.Addrs))))
	for _, addr := range m.Addrs {
		err = errors.Join(err, cbg.WriteByteArray(&b, addr.Bytes()))
	}
	err = errors.Join(err, cbg.WriteByteArray(&b, m.ExtraData))
	if m.OrigPeer != "" {
		err = errors.Join(err, cbg.CborWriteHeader(&b, cbg.MajTextString, uint64(len(m.OrigPeer))))
		b.WriteString(m.OrigPeer)
	}
	if err == nil && b.Len() > MaxMessageBytes {
		err = fmt.Errorf("%d bytes, more than %d", b.Len(), MaxMessageBytes)
	}
	if err != nil {
		return nil, fmt.Errorf("encode announce of %s: %w", m.Cid, err)
	}
	return b.Bytes(), nil
}

// check validates a message before it is encoded as CBOR or JSON.
func (m *Message) check() error {
	if slices.ContainsFunc(m.Addrs, func(a multiaddr.Multiaddr) bool { return len(a) == 0 }) {
		return fmt.Errorf("encode announce of %s: empty address", m.Cid)
	}
	if err := checkLimits(m.Cid, len(m.Addrs), m.OrigPeer); err != nil {
		return fmt.Errorf("encode: %w", err)
	}
	return nil
}

// checkLimits checks the constraints that the decoders of all indexers enforce.
func checkLimits(head cid.Cid, addrs int, origPeer string) error {
	switch {
	case !head.Defined():
		return errors.New("announce message has no Cid")
	case head.ByteLen() >= maxCidBytes:
		return fmt.Errorf("announce message has a Cid of %d bytes, which is too long: the limit is %d", head.ByteLen(), maxCidBytes-1)
	case addrs > maxAddrs:
		return fmt.Errorf("announce message has %d addresses, more than %d", addrs, maxAddrs)
	case len(origPeer) > maxTextBytes:
		return fmt.Errorf("announce message has an OrigPeer of %d bytes, which is too long: the limit is %d", len(origPeer), maxTextBytes)
	}
	return nil
}

// DecodeCBOR decodes a CBOR message. The result does not alias b. Errors match [ErrMalformed].
//
// CBOR headers must be in their shortest form. Trailing bytes are ignored, as in the reference implementation. Unlike
// the reference implementation, DecodeCBOR accepts null for ExtraData. An address with an unknown protocol is skipped,
// but a malformed address makes the entire message malformed. So does an address of more than 16 KiB, or one with a peer ID
// of more than 128 bytes.
func DecodeCBOR(b []byte) (*Message, error) {
	m, addrs, err := decodeCBOR(cbg.NewCborReader(bytes.NewReader(b)))
	if err != nil {
		return nil, malformedf("%w", err)
	}
	if m.Addrs, err = parseAddrs(addrs); err != nil {
		return nil, err
	}
	return m, nil
}

func decodeCBOR(r *cbg.CborReader) (*Message, [][]byte, error) {
	elements, err := arrayHeader(r, "cbor input should be of type array")
	switch {
	case err != nil:
		return nil, nil, err
	case elements < minElements:
		return nil, nil, errors.New("cbor input had too few fields")
	case elements > maxElements:
		return nil, nil, errors.New("cbor input had too many fields")
	}
	var m Message
	if m.Cid, err = cbg.ReadCid(r); err != nil {
		return nil, nil, err
	}
	n, err := arrayHeader(r, "Addrs should be an array")
	if err == nil && n > maxAddrs {
		err = fmt.Errorf("announce message has %d addresses, more than %d", n, maxAddrs)
	}
	var addrs [][]byte
	for ; err == nil && n > 0; n-- {
		var addr []byte
		addr, err = cbg.ReadByteArray(r, maxByteString)
		addrs = append(addrs, addr)
	}
	if err != nil {
		return nil, nil, err
	}
	first, err := r.ReadByte()
	if err == nil && first != cborNull {
		if err = r.UnreadByte(); err == nil {
			m.ExtraData, err = cbg.ReadByteArray(r, maxByteString)
		}
	}
	if err == nil && elements == maxElements {
		m.OrigPeer, err = cbg.ReadStringWithMax(r, maxTextBytes)
	}
	if len(m.ExtraData) == 0 {
		m.ExtraData = nil
	}
	return &m, addrs, err
}

func arrayHeader(r *cbg.CborReader, otherwise string) (uint64, error) {
	major, n, err := r.ReadHeader()
	if err == nil && major != cbg.MajArray {
		err = errors.New(otherwise)
	}
	return n, err
}

// parseAddrs parses binary multiaddrs and skips those that contain an unknown protocol. Package multiaddr has no
// sentinel error for that case, so parseAddrs matches the error text, as the reference implementation does.
func parseAddrs(raw [][]byte) ([]multiaddr.Multiaddr, error) {
	var addrs []multiaddr.Multiaddr
	for _, b := range raw {
		addr, err := userinput.MultiaddrFromBytes(b)
		switch {
		case err == nil:
			addrs = append(addrs, addr)
		case !strings.Contains(err.Error(), "no protocol with code"):
			return nil, malformedf("could not decode addrs from announce message: %w", err)
		}
	}
	return addrs, nil
}
