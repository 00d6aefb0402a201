package rejected

import (
	"strings"

	"github.com/signpost-index/signpost/internal/base/userinput"
)

// The store keeps the reason for a failed or rejected advertisement only as text. The phrases in this file are therefore part of
// the store format, and must not change. No other code looks inside a stored reason.

// NoContent ends the stored reason of a rejected removal or metadata update.
const NoContent = " (it adds no content)"

// GivenUp and Skipped start the stored reasons of advertisements whose blocks the indexer could not fetch. It gave up on them
// automatically, or at an operator's request.
const (
	GivenUp = "given up after "
	Skipped = "skipped on request: "
)

// WasGivenUp reports whether a stored reason starts with GivenUp or Skipped. The advertisement may be valid.
func WasGivenUp(reason string) bool {
	return strings.HasPrefix(reason, GivenUp) || strings.HasPrefix(reason, Skipped)
}

// NoAnswer starts the stored reason of a transport error.
const NoAnswer = "no answer: "

// Unverified starts the stored reason of an advertisement with an invalid signature.
const Unverified = "verify: "

// MayNotPublish separates the signer or publisher from the provider in the stored reason of a rejection by the policy.
const MayNotPublish = ", which may not publish for provider "

// GotNoAnswer reports whether a stored reason is that of a transport error.
func GotNoAnswer(reason string) bool { return strings.HasPrefix(reason, NoAnswer) }

// WasSkipped reports whether an operator has made the indexer give up on the advertisement.
func WasSkipped(reason string) bool { return strings.HasPrefix(reason, Skipped) }

// ConcernsSignature reports whether a stored reason is that of an invalid signature.
func ConcernsSignature(reason string) bool { return strings.Contains(reason, Unverified) }

// ConcernsPolicy reports whether a stored reason is that of a rejection by the policy.
func ConcernsPolicy(reason string) bool { return strings.Contains(reason, MayNotPublish) }

// CauseOf classifies a stored reason.
func CauseOf(reason string) (c Cause) {
	reason, c.NoContent = strings.CutSuffix(reason, NoContent)
	rest, ok := strings.CutPrefix(reason, "signed by ")
	isSigner := ok
	if !ok {
		rest, ok = strings.CutPrefix(reason, "published by ")
	}
	if !ok {
		return c
	}
	actorText, providerText, _ := strings.Cut(rest, MayNotPublish)
	actor, actorErr := userinput.StoredPeerID(actorText)
	provider, providerErr := userinput.StoredPeerID(providerText)
	if actorErr == nil && providerErr == nil {
		c.Policy, c.Actor, c.Provider = true, actor, provider
		c.IsSigner = isSigner
	}
	return c
}
