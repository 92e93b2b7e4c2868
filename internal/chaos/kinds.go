package chaos

import (
	"fmt"
	"slices"
	"strings"
)

// Kinds returns the names of all kinds of faults. The part before a hyphen is the name of a family.
func Kinds() []string {
	kinds := []string{"kill", "kill-all", "end", "end-all", "stop", "alone", "one-way", "split", "pair", "slow", "corrupting", "stall", "broken"}
	for _, family := range []string{"clerks", "coordinator", "shards"} {
		for _, m := range linkModes() {
			kinds = append(kinds, family+"-"+string(m))
		}
	}
	return append(kinds, "replace", "replace-primary", "replace-coordinator", "grow", "wipe", outageKind)
}

// isProcessFault reports whether a kind of fault affects only processes.
func isProcessFault(kind string) bool {
	return slices.ContainsFunc([]string{"kill", "end", "stop"}, func(family string) bool { return matches(kind, family) })
}

// matches reports whether a kind has the given name or belongs to the given family.
func matches(kind, asked string) bool {
	return kind == asked || strings.HasPrefix(kind, asked+"-")
}

// requests reports whether the options select a kind of fault. An empty Kinds selects all.
func (o *Options) requests(kind string) bool {
	return len(o.Kinds) == 0 || slices.ContainsFunc(o.Kinds, func(asked string) bool { return matches(kind, asked) })
}

func (o *Options) validateKinds() error {
	for _, asked := range o.Kinds {
		if !slices.ContainsFunc(Kinds(), func(kind string) bool { return matches(kind, asked) }) {
			return fmt.Errorf("%w: unknown kind of fault %q; the kinds are %s", ErrOptions, asked, strings.Join(Kinds(), ", "))
		}
	}
	return nil
}

// missingKind returns a requested kind of fault that was never injected, or "".
func (r *Result) missingKind(wanted []string) string {
	for _, asked := range wanted {
		had := false
		for kind, times := range r.Kinds {
			had = had || times > 0 && matches(kind, asked)
		}
		if !had {
			return asked
		}
	}
	return ""
}
