// Package archtest contains tests of the code's structure: which package may import which, what the packages without
// I/O and those on internal/base/env may not use, how long a function may be, and whether what the documents name
// exists. It has no other code, and no package may import it.
package archtest
