package clerk

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

func serves(answer *pb.WhoServesResponse) func(*pb.Request) *pb.Response {
	return func(*pb.Request) *pb.Response {
		return &pb.Response{Body: &pb.Response_WhoServes{WhoServes: answer}}
	}
}

func TestWhoServes(t *testing.T) {
	group := &pb.Group{Id: 2, Members: []*pb.Member{{Replica: 1, Address: "a:1"}, {Replica: 4, Address: "b:1"}, {Replica: 5, Address: "c:1", Witness: true}}}
	members := []Member{{Replica: 1, Address: "a:1"}, {Replica: 4, Address: "b:1"}, {Replica: 5, Address: "c:1", Witness: true}}
	primary := []*pb.Primary{{Group: 2, Replica: 4, Address: "b:1"}}
	long := strings.Repeat("x", txn.OIDBytesMax+1)
	for name, test := range map[string]struct {
		oid    string
		answer func(*pb.Request) *pb.Response
		place  Place
		is     error
	}{
		"with a primary": {
			oid: "abc", answer: serves(&pb.WhoServesResponse{MapVersion: 9, Shards: []uint32{2}, Groups: []*pb.Group{group}, Primaries: primary}),
			place: Place{Slot: 0xba78 >> 6, Shard: 2, MapVersion: 9, Primary: members[1], Members: members},
		},
		"without a primary": {
			oid: "abc", answer: serves(&pb.WhoServesResponse{MapVersion: 9, Shards: []uint32{2}, Groups: []*pb.Group{group}}),
			place: Place{Slot: 0xba78 >> 6, Shard: 2, MapVersion: 9, Members: members},
		},
		"an empty key":          {oid: "", is: txn.ErrLimit},
		"a long key":            {oid: long, is: txn.ErrLimit},
		"empty response":        {oid: "abc", answer: serves(&pb.WhoServesResponse{}), is: ErrRefused},
		"a permanent rejection": {oid: "abc", answer: refuse(pb.Code_CODE_INVALID_ARGUMENT), is: ErrRefused},
		"no primary there":      {oid: "abc", answer: refuse(pb.Code_CODE_UNAVAILABLE), is: ErrUnavailable},
		"no response":           {oid: "abc", is: ErrUnavailable},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := dialFake(t, &fake{shard: test.answer})
				ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
				defer cancel()
				place, err := c.WhoServes(ctx, test.oid)
				require.ErrorIs(t, err, test.is)
				require.Equal(t, test.place, place)
			})
		})
	}
	synctest.Test(t, func(t *testing.T) {
		c := dialFake(t, &fake{})
		require.NoError(t, c.Close())
		_, err := c.WhoServes(t.Context(), "abc")
		require.ErrorIs(t, err, ErrClosed)
	})
}

// TestErrorsNameTheShard: when the caller's context ends, the error names the shard, the last node tried, and that
// node's response.
func TestErrorsNameTheShard(t *testing.T) {
	refuse := func(code pb.Code) func(*pb.Request) *pb.Response {
		return func(*pb.Request) *pb.Response {
			return &pb.Response{Body: &pb.Response_Error{Error: &pb.Error{Code: code, Message: "its words"}}}
		}
	}
	unresponsive := func(*pb.Request) *pb.Response { return nil }
	get := func(ctx context.Context, c *Clerk) error {
		_, err := c.GetLatest(ctx, "x")
		return err
	}
	put := func(ctx context.Context, c *Clerk) error { return c.Put(ctx, "x", []byte("new")) }
	for name, test := range map[string]struct {
		shard, coordinator func(*pb.Request) *pb.Response
		do                 func(context.Context, *Clerk) error
		is                 error
		parts              []string
	}{
		"an unresponsive shard":            {shard: unresponsive, do: get, is: ErrUnavailable, parts: []string{"shard 1 at 127.0.0.1:1"}},
		"a shard that rejects the request": {shard: refuse(pb.Code_CODE_UNAVAILABLE), do: get, is: ErrUnavailable, parts: []string{"shard 1 at 127.0.0.1:1", "its words"}},
		"a permanent rejection":            {shard: refuse(pb.Code_CODE_INVALID_ARGUMENT), do: get, is: ErrRefused, parts: []string{"shard 1 at 127.0.0.1:1", "its words"}},
		"an unresponsive coordinator":      {coordinator: unresponsive, do: put, is: ErrAborted, parts: []string{"coordinator at 127.0.0.1:1"}},
		"a rejection by the coordinator":   {coordinator: refuse(pb.Code_CODE_UNAVAILABLE), do: put, is: ErrAborted, parts: []string{"coordinator at 127.0.0.1:1", "its words"}},
		"a commit without a response":      {shard: unresponsive, do: put, is: ErrOutcomeUnknown, parts: []string{"shard 1 at 127.0.0.1:1"}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := dialFake(t, &fake{shard: test.shard, coordinator: test.coordinator})
				ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
				defer cancel()
				err := test.do(ctx, c)
				require.ErrorIs(t, err, test.is)
				for _, part := range test.parts {
					require.ErrorContains(t, err, part)
				}
				t.Log(err)
			})
		})
	}
}
