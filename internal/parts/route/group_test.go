package route

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/timeouts"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

func members() group { return group{members: []string{"a", "b", "c"}} }

func primaryAt(epoch, view uint64, address string) Primary {
	return Primary{Group: 1, Epoch: epoch, View: view, Replica: 9, Address: address}
}

func TestGroupChoosesThePrimaryElseRoundRobin(t *testing.T) {
	g := members()
	require.Equal(t, "a", g.choose())
	g.failed("b")
	require.Equal(t, "a", g.choose(), "no request was sent to b, so its failure changes nothing")
	g.failed("a")
	g.failed("a")
	require.Equal(t, "b", g.choose(), "repeated failures of one address advance by only one member")
	g.failed("b")
	g.failed("c")
	require.Equal(t, "a", g.choose(), "the choice wraps around")
	require.True(t, g.learn(primaryAt(0, 4, "b")))
	require.Equal(t, "b", g.choose())
	g.failed("b")
	require.Equal(t, "a", g.choose(), "a failed primary is not retried immediately")
	g.served("c")
	require.Equal(t, "c", g.choose())
}

func TestGroupNewestViewWins(t *testing.T) {
	for _, c := range []struct {
		name      string
		known     Primary
		announced Primary
		update    bool
		asked     string
	}{
		{"first", Primary{}, primaryAt(0, 0, "b"), true, "b"},
		{"later view", primaryAt(1, 4, "a"), primaryAt(1, 5, "b"), true, "b"},
		{"earlier view", primaryAt(1, 4, "a"), primaryAt(1, 3, "b"), false, "a"},
		{"later epoch", primaryAt(1, 4, "a"), primaryAt(2, 1, "b"), true, "b"},
		{"earlier epoch", primaryAt(2, 1, "a"), primaryAt(1, 9, "b"), false, "a"},
		{"the same", primaryAt(1, 4, "a"), primaryAt(1, 4, "a"), false, "a"},
		{"without an address", primaryAt(1, 4, "a"), primaryAt(1, 5, ""), false, "a"},
	} {
		t.Run(c.name, func(t *testing.T) {
			g := members()
			g.primary = c.known
			require.Equal(t, c.update, g.learn(c.announced))
			require.Equal(t, c.asked, g.choose())
		})
	}
}

func TestGroupStaleUpdateDoesNotClearASuspicion(t *testing.T) {
	g := members()
	g.learn(primaryAt(1, 4, "b"))
	g.failed("b")
	require.False(t, g.learn(primaryAt(1, 4, "b")))
	require.Equal(t, "a", g.choose())
	require.True(t, g.learn(primaryAt(1, 5, "b")))
	require.Equal(t, "b", g.choose())
}

func TestGroupRedirects(t *testing.T) {
	to := func(epoch, view uint64, address string) Primary {
		return Primary{Epoch: epoch, View: view, Address: address}
	}
	for _, c := range []struct {
		name      string
		known     Primary
		suspect   bool
		from      string
		announced Primary
		follow    string
		update    bool
		asked     string
	}{
		{"to the first primary known", Primary{}, false, "a", to(0, 3, "b"), "b", true, "b"},
		{"into a newer view", primaryAt(1, 3, "a"), false, "a", to(1, 4, "b"), "b", true, "b"},
		{"into an older view", primaryAt(1, 3, "a"), false, "b", to(1, 2, "c"), "", false, "a"},
		{"in the same view, known already", primaryAt(1, 3, "c"), false, "a", to(1, 3, "c"), "c", false, "c"},
		{"in the same view, suspected", primaryAt(1, 3, "c"), true, "a", to(1, 3, "c"), "c", false, "c"},
		{"to itself", primaryAt(1, 3, "a"), false, "b", to(1, 4, "b"), "", false, "a"},
		{"the primary knows no successor", primaryAt(1, 3, "c"), false, "c", to(1, 3, ""), "", false, "a"},
		{"the primary redirects to an older view", primaryAt(1, 3, "c"), false, "c", to(1, 2, "b"), "", false, "a"},
		{"to a new member in a later epoch", primaryAt(1, 3, "a"), false, "a", to(2, 4, "d"), "d", true, "d"},
		{"a later epoch takes precedence over the view", primaryAt(1, 9, "a"), false, "b", to(2, 4, "d"), "d", true, "d"},
		{"into an earlier epoch", primaryAt(2, 4, "c"), false, "a", to(1, 9, "b"), "", false, "c"},
		{"into an epoch that the map has superseded", Primary{Epoch: 0, View: 9}, false, "a", to(0, 10, "b"), "", false, "b"},
	} {
		t.Run(c.name, func(t *testing.T) {
			g := members()
			g.epoch = 1
			if c.announced.Epoch == 0 && c.known == (Primary{}) {
				g.epoch = 0
			}
			g.primary, g.suspected = c.known, c.suspect
			follow, update := g.observe(event{kind: eventRejected, address: c.from, refusal: &Error{
				Code: pb.Code_CODE_NOT_PRIMARY, Epoch: c.announced.Epoch, View: c.announced.View,
				PrimaryAddress: c.announced.Address,
			}})
			require.Equal(t, c.follow, follow)
			require.Equal(t, c.update, update)
			require.Equal(t, c.asked, g.choose())
			require.GreaterOrEqual(t, g.compare(c.known.Epoch, c.known.View), 0, "(epoch, view) never decreases")
			if c.update {
				require.False(t, g.learn(primaryAt(c.announced.Epoch, c.announced.View-1, "z")), "an update older than a redirect does not undo it")
				require.Equal(t, c.asked, g.choose())
			}
		})
	}
}

func TestGroupMembersOfEpochs(t *testing.T) {
	of := func(addresses ...string) (all []Member) {
		for i, address := range addresses {
			all = append(all, Member{Replica: uint32(i + 1), Address: address})
		}
		return all
	}
	for _, c := range []struct {
		name    string
		primary Primary
		epoch   uint64
		members []Member
		changed bool
		want    []string
		asked   string
	}{
		{"the same again", primaryAt(1, 3, "b"), 1, of("a", "b", "c"), false, []string{"a", "b", "c"}, "b"},
		{"from a past epoch", primaryAt(1, 3, "b"), 0, of("x"), false, []string{"a", "b", "c"}, "b"},
		{"the primary is still a member", primaryAt(1, 3, "b"), 2, of("b", "c", "d"), true, []string{"b", "c", "d"}, "b"},
		{"the primary has left", primaryAt(1, 3, "b"), 2, of("c", "d"), true, []string{"c", "d"}, "c"},
		{"the primary is known from that epoch already", primaryAt(2, 4, "e"), 2, of("c", "d"), true, []string{"c", "d"}, "e"},
		{"or from a later one", primaryAt(3, 9, "e"), 2, of("c", "d"), true, []string{"c", "d"}, "e"},
		{"a witness is never chosen", primaryAt(1, 3, "a"), 2, []Member{{Replica: 1, Address: "a", Witness: true}, {Replica: 2, Address: "b"}}, true, []string{"b"}, "b"},
	} {
		t.Run(c.name, func(t *testing.T) {
			g := members()
			g.epoch, g.primary, g.cursor = 1, c.primary, 2
			require.Equal(t, c.changed, g.setMembers(c.epoch, c.members))
			require.Equal(t, c.want, g.members)
			require.Equal(t, c.asked, g.choose())
			for range 4 { // whichever node fails, only members are chosen
				g.failed(g.choose())
				require.Contains(t, c.want, g.choose())
			}
		})
	}
}

// TestGroupForgetsEpochs: an update from a past epoch does not restore an old member, in any view.
func TestGroupForgetsEpochs(t *testing.T) {
	g := members()
	g.learn(primaryAt(0, 9, "a"))
	require.True(t, g.setMembers(1, []Member{{Replica: 4, Address: "d"}}))
	require.False(t, g.learn(primaryAt(0, 10, "a")))
	require.Equal(t, "d", g.choose())
	require.True(t, g.learn(primaryAt(1, 10, "d")))
}

// TestGroupIgnoresResponsesOlderThanAnUpdate: a response from the old primary that arrives after the update about the
// new one does not restore the old one.
func TestGroupIgnoresResponsesOlderThanAnUpdate(t *testing.T) {
	g := members()
	g.learn(primaryAt(1, 3, "a"))
	g.learn(primaryAt(1, 4, "b"))
	g.observe(event{kind: eventResponse, address: "a"})
	require.Equal(t, "b", g.choose())
}

func TestGroupSuspects(t *testing.T) {
	for _, c := range []struct {
		name    string
		event   event
		suspect bool
	}{
		{"broken", event{kind: eventBroken}, true},
		{"client limit reached", event{kind: eventNoStream}, true},
		{"silent", event{kind: eventDeadline, silent: true}, true},
		{"expired, not silent", event{kind: eventDeadline}, false},
		{"late and silent", event{kind: eventTimeout, silent: true}, true},
		{"late, not silent", event{kind: eventTimeout}, false},
		{"not serving yet", denied(pb.Code_CODE_UNAVAILABLE), true},
		{"no such group there", denied(pb.Code_CODE_UNKNOWN_GROUP), true},
		{"overloaded", denied(pb.Code_CODE_OVERLOADED), false},
		{"rejected because of the request itself", denied(pb.Code_CODE_LIMIT), false},
		{"answered", event{kind: eventResponse}, false},
		{"closed", event{kind: eventClosed}, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			g := members()
			g.learn(primaryAt(1, 3, "a"))
			c.event.address = "a"
			g.observe(c.event)
			require.Equal(t, c.suspect, g.choose() != "a")
		})
	}
}

func TestSilence(t *testing.T) {
	require.False(t, silent(timeouts.Suspect-1, time.Hour), "the request is too recent")
	require.False(t, silent(time.Second, time.Second-1), "the node has sent something since")
	require.True(t, silent(time.Second, time.Second))
}

func TestStall(t *testing.T) {
	require.EqualValues(t, 13, stalledAt(10, 2, 3), "an idle stream gets the full timeout")
	require.EqualValues(t, 15, stalledAt(10, 12, 3), "any received data shows that the node is alive")
}

func TestGroupWithoutMembersKeepsItsPrimary(t *testing.T) {
	g := group{}
	require.Equal(t, "", g.choose())
	g.learn(primaryAt(1, 3, "a"))
	g.failed("a")
	require.Equal(t, "a", g.choose())
	require.True(t, g.setMembers(0, []Member{{Replica: 1, Address: "b"}}))
	require.Equal(t, "b", g.choose())
}
