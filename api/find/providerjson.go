package find

import (
	"bytes"
	"encoding/json"
	"math"
	"reflect"

	"github.com/libp2p/go-libp2p/core/peer"
)

// The JSON of a provider record starts with its AddrInfo. The other fields, its tail, are usually equal for all providers of one
// publisher, and cost most of the time. This file encodes and decodes lists of records, and processes each distinct tail only once.

const (
	recordStart = `{"AddrInfo":`
	addrInfoEnd = `]}`
	// maxTails bounds the memory for tails. It need not be large, because a frequent tail is soon remembered again.
	maxTails = 1024
)

// marshalProviders returns the same bytes as json.Marshal, except that a nil list is encoded as an empty one.
func marshalProviders(infos []ProviderInfo) ([]byte, error) {
	type tail struct {
		fields *ProviderInfo
		text   []byte
	}
	tails := make(map[peer.ID]tail) // by publisher
	b := []byte{'['}
	var fields ProviderInfo
	for n := range infos {
		if n > 0 {
			b = append(b, ',')
		}
		fields = infos[n]
		fields.AddrInfo = peer.AddrInfo{}
		var publisher peer.ID
		if fields.Publisher != nil {
			publisher = fields.Publisher.ID
		}
		known := tails[publisher]
		if !reflect.DeepEqual(known.fields, &fields) {
			text, err := fields.MarshalJSON()
			if err != nil {
				return nil, err
			}
			_, text = splitRecord(text)
			known = tail{new(fields), text}
			if len(tails) == maxTails {
				clear(tails)
			}
			tails[publisher] = known
		}
		b = append(b, recordStart...)
		b = append(b, providerJSON(&infos[n].AddrInfo, math.MaxInt)...)
		b = append(b, known.text...)
	}
	return append(b, ']'), nil
}

// splitRecord returns the AddrInfo and the tail of a record in compact JSON. For other text, head is not valid JSON.
func splitRecord(record []byte) (head, tail []byte) {
	rest, ok := bytes.CutPrefix(record, []byte(recordStart))
	end := bytes.Index(rest, []byte(addrInfoEnd))
	if !ok || end < 0 {
		return nil, nil
	}
	end += len(addrInfoEnd)
	return rest[:end], rest[end:]
}

// unmarshalProviders decodes the elements of a list. Records with the same tail share its memory.
func unmarshalProviders(records []json.RawMessage) ([]ProviderInfo, error) {
	if records == nil {
		return nil, nil
	}
	infos := make([]ProviderInfo, len(records))
	tails := make(map[string]*ProviderInfo)
	for n, record := range records {
		head, tail := splitRecord(record)
		if known := tails[string(tail)]; known != nil {
			if provider := decodeAddrInfo(head); provider != nil {
				infos[n] = *known
				infos[n].AddrInfo = *provider
				continue
			}
		}
		if err := infos[n].UnmarshalJSON(record); err != nil {
			return nil, err
		}
		if len(tails) == maxTails {
			clear(tails)
		}
		if json.Valid(head) {
			tails[string(tail)] = &infos[n]
		}
	}
	return infos, nil
}

// decodeAddrInfo returns nil unless text is an AddrInfo with a valid peer ID.
func decodeAddrInfo(text []byte) *peer.AddrInfo {
	var wire addrInfo
	if json.Unmarshal(text, &wire) != nil {
		return nil
	}
	info, _ := wire.value()
	return info
}
