package plan

import (
	"fmt"
	"strings"

	"github.com/viewline/viewline/internal/parts/roster"
)

// changeDrains begins or cancels the drains of a comma-separated list of nodes, and returns those that change. They are
// checked together and logged in one change, so that no replica is copied to a node that is also leaving.
func (r *round) changeDrains(names string, draining bool) (changed []roster.Node, _ error) {
	affected := map[*group]bool{}
	for name := range strings.SplitSeq(names, ",") {
		h, err := r.find(name)
		switch {
		case err != nil:
			return nil, err
		case h.Removed:
			return nil, fmt.Errorf("node %s was removed", h.ID)
		case h.Draining != draining:
			h.Draining = draining
			changed = append(changed, h.Node)
			for _, g := range r.groupsOn(h) {
				affected[g] = true
			}
		}
	}
	if !draining || len(changed) == 0 {
		return changed, nil
	}
	return changed, r.checkDrain(affected)
}
