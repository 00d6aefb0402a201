// Package wal implements a write-ahead log: an ordered sequence of frames. Frames are appended to a buffer, written
// to segment files, made durable by Sync and replayed after a restart. The oldest segments are dropped once their
// contents are stored elsewhere. The caller defines what frames mean, and must ensure that only one Log uses a
// directory at a time.
//
// This is an implementation detail of Signpost. See [github.com/signpost-index/signpost] for the library.
//
// # Guarantees
//
//  1. Replay yields an exact prefix of the appended frames, except for those that were dropped.
//  2. That prefix includes every frame below a position returned by Sync or Durable, even after kill -9 or a power
//     loss at any moment.
//  3. Every frame that Open finds is durable, because Open syncs it.
//  4. The positions of the frames in the log increase strictly, even across restarts and after all frames have been
//     dropped (see Positions).
//  5. After a write or sync fails, the log writes nothing more and returns ErrFailed.
//  6. Corruption is reported as ErrCorrupt, with the file and offset, and the files are left unchanged. Only a torn
//     tail is tolerated (see Recovery).
//  7. Open modifies nothing, and Replay only flushes the buffer. New frames go to a new segment, which the first
//     write creates.
//
// # Durability
//
//	                  buffered            written           below Sync's position
//	process crash     lost                kept              kept
//	power loss        lost                a prefix is kept  kept
//
// The buffer is written when it reaches 64 KiB, and by Flush, Sync and Close. A process crash therefore loses at
// most a suffix of the log, smaller than 64 KiB plus one frame.
//
// # Positions
//
// A position is a byte offset in the concatenation of all frames ever written, without segment headers. The first
// position is 1. Marks, the frames that record syncs (see Format), occupy positions like any other frame. Each
// segment's header stores the position of its first frame. The last segment is never dropped, so the position is
// preserved even if no frames remain.
//
//	00000007.wal first=1000       00000008.wal first=9400
//	┌────────┬───────┬─────┬────┐ ┌────────┬───────┬──▒▒▒▒
//	│ header │ frame │  …  │torn│ │ header │ frame │  ▒▒▒▒ torn
//	└────────┴───────┴─────┴────┘ └────────┴───────┴──▒▒▒▒
//	         1000      9400 ▲ a segment ends at the next one's first position
//
// The positions of frames lost in a crash are reused. Those positions were never below a position that Sync returned,
// for three reasons: Sync returns a position only after the fsync that covers it, an fsync covers all earlier writes,
// and Open never discards synced frames. Before a caller durably stores a reference to a position, it must therefore
// sync the log beyond that position.
//
// # Format
//
// A segment is a file named NNNNNNNN.wal that contains a header followed by frames. The digit after each field name
// is its size in bytes, and numbers are big-endian.
//
//	┌────────────┬─────────┬─────────┬────────┬───────┬───────┐
//	│ "signpwal" │ format4 │ number4 │ first8 │ salt4 │ crc4  │ header, 32 bytes
//	└────────────┴─────────┴─────────┴────────┴───────┴───────┘
//	┌─────────┬──────┬───────┬─────────┐
//	│ length4 │ crc4 │ kind1 │ payload │                        frame, 9 bytes and payload
//	└─────────┴──────┴───────┴─────────┘
//
// The length covers the kind and the payload. It is never zero, so a run of zeros is not a valid frame. Checksums
// are CRC-32C. A header's checksum covers the preceding 28 bytes. A frame's checksum covers its payload, kind,
// position (8 bytes) and length, and the segment's random salt. An intact frame therefore fails the check if it is
// at the wrong position, or is left over from an earlier file at the same position.
//
// Kind 255 is reserved for marks. The payload of a mark is the position (8 bytes) below which the log was durable
// when the mark was written. Every Sync writes a mark before its fsync, and Close writes one more.
//
// The format number is 1. A higher one is rejected with ErrNewerFormat.
//
// # Recovery
//
// A segment is created only after the previous one is complete and synced, and receives frames only after its header
// and directory entry are synced. So only the last segment can be incomplete: it may have a partial header and nothing
// else, or frames that did not all reach the disk. Open reads that segment up to the first invalid frame. The rest is
// the torn tail, which is ignored.
//
// Corruption of synced frames must not be mistaken for a torn tail. If a mark after the invalid frame shows that
// the frame was durable, Open returns ErrCorrupt. Corruption that no mark covers is indistinguishable from a torn
// tail. After a crash, this applies to the frames of the last sync; after Close, only to the final mark.
//
// The torn tail is not truncated. Instead, the next segment starts at the position where the tail starts, and so
// defines the end of the previous segment. Bytes beyond that end are never read again, and a file that does not reach
// it is corrupt. With Config.Before, Open also treats frames that were written but never synced as a torn tail.
//
// # Errors
//
// Callers can test for ErrCorrupt, ErrNewerFormat, ErrFailed, ErrClosed, ErrInvalid and ErrMissing.
package wal

import "errors"

var (
	// ErrCorrupt means that a segment is corrupt. The returned error names the file and the offset. The files are
	// not modified.
	ErrCorrupt = errors.New("log is corrupt")
	// ErrNewerFormat means that a segment has a format that this binary does not support. The files are not
	// modified.
	ErrNewerFormat = errors.New("log has a newer format")
	// ErrFailed means that a write or sync has failed. Every later call that writes returns ErrFailed, together with
	// the cause. Frames that were already durable remain durable.
	ErrFailed = errors.New("log has failed")
	// ErrClosed is returned by calls after Close.
	ErrClosed = errors.New("log is closed")
	// ErrInvalid is returned by Append for a frame that is too large or has the reserved kind 255. Nothing is
	// appended.
	ErrInvalid = errors.New("invalid frame")
	// ErrMissing is returned by Replay if the requested position is outside the log. Either the position was
	// dropped, or it is beyond the end and so must come from a different log.
	ErrMissing = errors.New("position is not in the log")
)
