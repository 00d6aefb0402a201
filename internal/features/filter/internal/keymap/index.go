package keymap

import "encoding/binary"

// groupBlocks is the number of blocks between two checkpoints of a blockIndex.
const groupBlocks = 64

// blockIndex locates the blocks of a run file. It stores the block lengths as uvarints, exactly as the file does. For
// each group of blocks, it also stores a checkpoint with the group's offset. A typical block therefore takes 2.25 bytes
// of memory. Locating a block requires decoding the lengths of half a group, on average.
type blockIndex struct {
	lengths []byte
	groups  []checkpoint
	blocks  uint64 // number of blocks
	size    uint64 // total length of the blocks
}

// checkpoint locates the first block of a group.
type checkpoint struct {
	offset uint64 // the block's offset in the file
	length int    // index of the block's length in blockIndex.lengths
}

// newBlockIndex returns an empty index with room for the given number of typical blocks.
func newBlockIndex(blocks uint64) blockIndex {
	return blockIndex{lengths: make([]byte, 0, 2*blocks), groups: make([]checkpoint, 0, blocks/groupBlocks+1)}
}

// add appends a block of the given length, which may be 0.
func (x *blockIndex) add(length uint64) {
	if x.blocks%groupBlocks == 0 {
		x.groups = append(x.groups, checkpoint{offset: x.size, length: len(x.lengths)})
	}
	x.lengths = binary.AppendUvarint(x.lengths, length)
	x.blocks++
	x.size += length
}

// span returns the file offsets of a block.
func (x *blockIndex) span(block uint64) (begin, end uint64) {
	group := x.groups[block/groupBlocks]
	lengths := x.lengths[group.length:]
	end = group.offset
	for range block%groupBlocks + 1 {
		length, n := binary.Uvarint(lengths)
		lengths = lengths[n:]
		begin, end = end, end+length
	}
	return begin, end
}

// memoryBytes returns the memory that the index uses.
func (x *blockIndex) memoryBytes() int64 { return int64(cap(x.lengths) + 16*cap(x.groups)) }
