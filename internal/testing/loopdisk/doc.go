// Package loopdisk gives tests a real file system whose device can hang, fail and lose power. It needs root on Linux.
//
// The device is a loop device, and its image lies on a second small file system. Freezing that one stops the device's
// writes, but not the writes to the page cache above it. So it affects system calls and io_uring alike.
package loopdisk
