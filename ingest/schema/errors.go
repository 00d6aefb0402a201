package schema

import (
	"errors"
	"fmt"
)

var (
	// ErrMalformed means that a block cannot be decoded or contains invalid values. Fetching it again does not help.
	ErrMalformed = errors.New("malformed")
	// ErrBadSignature means that a signature is missing, malformed or invalid, covers different values, or was made
	// with the wrong key.
	ErrBadSignature = errors.New("bad signature")
	// ErrHashMismatch means that a block does not match its CID. Another server, or a later request, may return the
	// correct bytes.
	ErrHashMismatch = errors.New("bytes do not match their CID")
	// ErrTooLarge means that a block's size, or the number of elements in it, exceeds a limit.
	ErrTooLarge = errors.New("too large")
	// ErrUnsupported means that a CID uses a codec or hash function that is not allowed in chains.
	ErrUnsupported = errors.New("unsupported link")
)

var (
	// ErrOverrideWithoutContext means that an advertisement sets ExtendedProvider.Override but has no context ID. It
	// wraps ErrMalformed. No function returns it, because indexers ignore the extended providers of such an advertisement.
	ErrOverrideWithoutContext = fmt.Errorf("%w: override without a context ID", ErrMalformed)
	// ErrEntriesWithoutMetadata means that an advertisement has entries but no metadata. It wraps ErrMalformed.
	ErrEntriesWithoutMetadata = fmt.Errorf("%w: entries without metadata", ErrMalformed)
)
