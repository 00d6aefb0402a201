package convert

import "github.com/signpost-index/signpost/store/internal/state"

// State returns the state of the store, so that tests can write the old rows that an import does not need.
func (im *Import) State() *state.State { return im.s }
