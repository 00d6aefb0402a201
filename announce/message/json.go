package message

import (
	"encoding/json"

	"github.com/signpost-index/signpost/internal/base/userinput"
)

// wireMessage is the JSON form of a message, as the reference implementation writes it. All four keys are always
// present. Addresses and extra data are in base64, or null if empty.
type wireMessage struct {
	Cid       userinput.Link
	Addrs     [][]byte
	ExtraData []byte
	OrigPeer  string
}

// MarshalJSON returns the message as the JSON object that PUT /announce accepts. It returns an error if the message has
// no CID or exceeds a limit that receivers enforce.
func (m *Message) MarshalJSON() ([]byte, error) {
	if err := m.check(); err != nil {
		return nil, err
	}
	w := wireMessage{Cid: userinput.Link{Cid: m.Cid}, OrigPeer: m.OrigPeer}
	for _, addr := range m.Addrs {
		w.Addrs = append(w.Addrs, addr.Bytes())
	}
	if len(m.ExtraData) > 0 {
		w.ExtraData = m.ExtraData
	}
	return json.Marshal(w)
}

// UnmarshalJSON decodes b into m using [DecodeJSON]. On error, m is unchanged.
func (m *Message) UnmarshalJSON(b []byte) error {
	decoded, err := DecodeJSON(b)
	if err != nil {
		return err
	}
	*m = *decoded
	return nil
}

// DecodeJSON decodes a JSON message. Keys are case-insensitive and unknown keys are ignored. Only white space may
// follow the object. The limits and the handling of addresses are the same as in [DecodeCBOR]. Errors match
// [ErrMalformed].
func DecodeJSON(b []byte) (*Message, error) {
	var w wireMessage
	if err := json.Unmarshal(b, &w); err != nil {
		return nil, malformedf("%w", err)
	}
	if err := checkLimits(w.Cid.Cid, len(w.Addrs), w.OrigPeer); err != nil {
		return nil, malformedf("%w", err)
	}
	addrs, err := parseAddrs(w.Addrs)
	if err != nil {
		return nil, err
	}
	m := &Message{Cid: w.Cid.Cid, Addrs: addrs, OrigPeer: w.OrigPeer}
	if len(w.ExtraData) > 0 {
		m.ExtraData = w.ExtraData
	}
	return m, nil
}
