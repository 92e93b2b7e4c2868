package gateway

import (
	"encoding/json"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cmd/viewline/internal/strictjson"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/txn"
)

func drawReader(random *rand.Rand) *reader {
	r := newReader()
	drawTime := func() txn.Timestamp { return txn.Timestamp(random.Uint64N(2) * random.Uint64()) }
	drawItems := func() []item {
		items := []item{}
		for range random.IntN(4) {
			object := clerk.Object{OID: testutil.DrawText(random), Version: drawTime(), Expires: drawTime()}
			hasValue := random.IntN(4) > 0
			if hasValue {
				object.Value = []byte(testutil.DrawText(random))
			}
			items = append(items, r.add(object, hasValue))
		}
		return items
	}
	r.response.At, r.response.Keys = timestamp(drawTime()), drawItems()
	r.response.Seen.keys = []string{testutil.DrawText(random)}
	for range random.IntN(3) {
		p := page{Items: drawItems()}
		if random.IntN(2) == 0 {
			p.Next = &scanRequest{keyRange: keyRange{From: strictjson.Bytes(testutil.DrawText(random))}, Limit: 7}
		}
		r.response.Ranges = append(r.response.Ranges, p)
	}
	if random.IntN(2) == 0 {
		r.response.Turn = &readSet{sum: [32]byte{1}}
	}
	return r
}

func TestEncodeReadEqualsPackageJSON(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 0))
	for range 500 {
		r := drawReader(random)
		want, err := json.Marshal(&r.response)
		require.NoError(t, err)
		e, err := encodeRead(r, func(int) error { return nil })
		require.NoError(t, err)
		got, err := e.finish(r.response.Turn)
		require.NoError(t, err)
		require.Equal(t, string(want)+"\n", string(got))
	}
}

// The values fit into the limit, but their escapes take six times as much.
func TestAReadReservesItsEscapes(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		f.put("plain", strings.Repeat("x", 10_000))
		f.put("escaped", strings.Repeat("<", 10_000))
		f.buffered.Add(bufferedBytesMax - 40_000)
		f.do(200, "POST", "/v1/read", `{"keys": ["plain"]}`)
		f.do(429, "POST", "/v1/read", `{"keys": ["escaped"]}`)
	})
}
