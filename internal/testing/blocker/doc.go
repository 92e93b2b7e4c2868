// Package blocker lists the system calls that a Go program makes on files, and blocks chosen ones as a hung disk does.
// It works on Linux 5.19 and later for amd64, and needs no privileges and no change to the program.
//
// The program runs as a child under a seccomp filter, which reports each call from Go's syscall package to the parent.
// The parent finds the file in /proc, and the call site by following the frame pointers. It blocks a call by not
// responding. It cannot see page faults of mapped files, or requests in an io_uring.
package blocker
