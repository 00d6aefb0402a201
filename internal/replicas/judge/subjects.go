package judge

import (
	"encoding/json"

	"github.com/libp2p/go-libp2p/core/peer"
)

// Subjects lists the indexers that a Judgement is about.
//
// It is a separate type for API compatibility. Exported types contain a Judgement. One earlier release requires those
// types to be comparable, and another requires Judgement.At to be a slice. Embedding a pointer to Subjects satisfies
// both requirements.
type Subjects struct {
	// At lists the indexers that are ingesting the content, cannot ingest it, or are unresponsive, depending on the
	// state.
	At []peer.ID `json:",omitempty"`
}

// UnmarshalJSON implements [json.Unmarshaler]. It allocates j.Subjects even if the field At is absent.
func (j *Judgement) UnmarshalJSON(data []byte) error {
	type plain Judgement // has no UnmarshalJSON method
	j.Subjects = new(Subjects)
	return json.Unmarshal(data, (*plain)(j))
}
