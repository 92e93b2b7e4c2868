package trace

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	pb "github.com/viewline/viewline/proto/viewline/v1"
)

func TestSamplingKeepsLongWaits(t *testing.T) {
	request := &pb.Request{Body: &pb.Request_Read{Read: &pb.ReadRequest{Claim: 7}}}
	key := strings.Repeat("é", keyBytesMax)
	shown := Key(key)
	for level, want := range map[uint32][]Wait{
		0:        {{shown, 200_000, true}, {shown, 600_000, false}},
		levelMax: {{shown, 600_000, false}},
	} {
		synctest.Test(t, func(t *testing.T) {
			tap := NewTap("node")
			p, s := tap.Probe(1, 1), subscribe(t, tap, Filter{Kinds: []Kind{KindRequest}})
			s.level.Store(level)
			respond := func(response *pb.Response) { serve(p, request, response) }
			p.WithWait(respond, key, 200*time.Millisecond)(&pb.Response{Blocked: true})
			last := &pb.Response{}
			p.WithWait(respond, key, 600*time.Millisecond)(last)
			require.Zero(t, p.waitOf(last), "nothing is retained")
			var got []Wait
			for _, e := range drain(t, s) {
				if e.Request.Wait != nil {
					got = append(got, *e.Request.Wait)
				}
			}
			require.Equal(t, want, got)
		})
	}
}
