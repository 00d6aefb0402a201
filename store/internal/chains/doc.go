// Package chains reports how much of each publisher's chain is applied, and keeps what the store knows about reaching the publishers.
//
// It derives a checkpoint, a backlog and the status of each advertisement from the publisher's log (progress.go, ads.go), and passes
// operators' requests to the reader (requests.go). It stores nothing about a chain that the log does not determine.
//
// The positions in its results only say whether the checkpoint has passed an advertisement. Such an advertisement has the position of the
// checkpoint, and any other a higher one.
package chains
