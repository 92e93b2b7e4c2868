// Package platform reads the resource usage and limits of the process, for which Unix and Windows have different system calls.
package platform
