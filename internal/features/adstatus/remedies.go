package adstatus

import (
	"strings"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/internal/content/rejected"
)

// remedies maps each kind of problem to advice for the publisher.
var remedies = map[string]string{
	"address":         "The address cannot be dialled. Announce a multiaddr or URL with a public name.",
	"unknown-host":    "The host name in the address does not resolve. Announce one that is in the public DNS.",
	"private-address": "The address is private. Announce your public address.",
	"refused":         "The server refuses connections. Start the publisher, and check that it listens on the announced port.",
	"timeout":         "The server does not respond. Check that the publisher is running, and open its port in the firewall.",
	"unreachable":     "The server cannot be reached. Check that the publisher is running, and open its port in the firewall.",
	"tls": "The TLS certificate is not accepted. Check that it has not expired, matches the host name, " +
		"and includes the complete certificate chain.",
	"not-http":       "The server at that address does not speak HTTP. Announce the publisher's port.",
	"no-stream-http": "The libp2p host at that address does not serve the chain. Announce the address of the publisher's host.",
	"redirects":      "The server redirects too often. Announce the address that serves the chain.",
	"not-found":      "The server has no chain at that path. Correct the path, or enable the publisher.",
	"status": "The server responds with an error. If the server is behind a proxy, " +
		"the proxy must forward /ipni/v1/ad/ unchanged.",
	"stalled": "The server responds too slowly. Indexers retry with longer timeouts. " +
		"Check the server's load and network connection.",
	"too-large":      "The response is too large. If the server is behind a proxy, the proxy must forward /ipni/v1/ad/ unchanged.",
	"empty":          "The chain is empty. Publish something first.",
	"bad-head":       "The signed head is malformed. Restart or update the publisher.",
	"head-signature": "The signature of the head is wrong. Restart or update the publisher.",
	"other-key":      "The server has a different peer ID. Correct the peer ID or the address.",
	"ad-missing":     "The server lacks the newest advertisement. Restore the publisher's datastore, or publish the content again.",
	"ad-hash":        "The newest advertisement does not match its CID. Restore the publisher's datastore.",
	"bad-ad":         "The newest advertisement cannot be read. Update the publisher, and publish the content again.",
	"ad-signature":   "The newest advertisement has a wrong signature. Publish with the key of the provider.",
	"not-provider": "The publisher may not publish for that provider. " +
		"Publish with the provider's own key, or ask the operator of the pool.",
	"entries-missing": "The server lacks the entries of the newest advertisement. " +
		"Restore the publisher's datastore, or publish the content again.",
	"bad-entries":       "The entries of the newest advertisement cannot be read. Publish the content again.",
	"connection-failed": "The connection was interrupted. Check the publisher, and any proxy or firewall in front of it.",
}

// refusalRemedy returns advice for an advertisement that was rejected with the given stored reason.
func refusalRemedy(reason string) string {
	switch {
	case rejected.ConcernsPolicy(reason):
		return "Publish with the provider's own key, or ask the operator of the pool."
	case rejected.ConcernsSignature(reason):
		return "Publish the content again, with the key of the provider."
	case rejected.WasGivenUp(reason) && !rejected.WasSkipped(reason):
		return "The publisher's server lacked the entries. Restore its datastore, or publish the content again."
	}
	return "Correct the cause and publish the content again, or ask the operator of the pool to retry the advertisement."
}

// remedy returns the advice for a problem, or a generic text for an unknown problem from a newer indexer.
func remedy(problem string) string {
	if text, ok := remedies[problem]; ok {
		return text
	}
	return "The indexer cannot fetch the chain: " + api.PlainText(strings.ReplaceAll(problem, "-", " "), 40) + "."
}
