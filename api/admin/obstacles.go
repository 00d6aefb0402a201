package admin

// Obstacles describes what keeps lookups at one indexer from finding a publisher's content, apart from the ads that are
// pending. The zero value means that the indexer reports no obstacle.
//
// This is an implementation detail of Signpost.
type Obstacles struct {
	// Rejected is the number of rejected ads that may have content. Reason is the reason for one of the rejections.
	// ByPolicy is true if the indexer's policy caused any of them.
	Rejected int    `json:",omitzero"`
	Reason   string `json:",omitempty"`
	ByPolicy bool   `json:",omitzero"`
	// Blocked is true if the policy blocks the publisher. Hidden is true if it blocks a provider of the stored content.
	Blocked bool `json:",omitzero"`
	Hidden  bool `json:",omitzero"`
	// Denied is true if the pool's policy denies or blocks the publisher, so that indexers can get its content only from each other.
	// Deleted is true if that policy deletes the publisher, and the indexer has no provider of its chain left.
	Denied  bool `json:",omitzero"`
	Deleted bool `json:",omitzero"`
	// Unreachable is true if the last request for the publisher's head failed. Responds is true if that request
	// succeeded although there is a PublisherRole.LastError. Inactive is true if the publisher has been unreachable for
	// so long that its content is hidden or removed.
	Unreachable bool `json:",omitzero"`
	Responds    bool `json:",omitzero"`
	Inactive    bool `json:",omitzero"`
	// Walking is true while the indexer reads a part of the chain whose length is unknown. Retrying is true while it
	// reprocesses rejected ads.
	Walking  bool `json:",omitzero"`
	Retrying bool `json:",omitzero"`
	// Doubt explains why content may be missing although all ads are processed.
	Doubt string `json:",omitempty"`
	// Finds is "some" if lookups find any of the content, "none" if they do not, and empty if the indexer has not checked
	// or cannot tell.
	Finds string `json:",omitempty"`
}
