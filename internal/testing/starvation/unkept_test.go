package starvation

import (
	"flag"
	"slices"
)

var demandsUnkept = flag.Bool("unkept", false, "also demand the promises that the product does not keep yet")

// unkept lists the promises that the product does not keep yet. The search counts their breaches, but fails for them
// only with -unkept. Delete an entry with its fix. With the last one, delete this file, and what
// `git grep -i unkept` finds.
var unkept = []promise{
	ignoresOtherCalls,
	ignoresOtherReads,
	errorNamesWait,
}

func isDemanded(p promise) bool { return *demandsUnkept || !slices.Contains(unkept, p) }
