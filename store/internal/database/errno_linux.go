package database

import "syscall"

// corruptionErrnos are the errors with which the kernel reports that stored data is invalid.
var corruptionErrnos = []syscall.Errno{
	syscall.EBADMSG, // a wrong checksum in ext4, XFS or F2FS
	syscall.EUCLEAN, // an inconsistent structure in ext4, XFS, F2FS or Btrfs
	syscall.EBADE,   // a wrong checksum in ZFS
	syscall.EILSEQ,  // a failed integrity check of the block device
	syscall.ENODATA, // a medium error
}
