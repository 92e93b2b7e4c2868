package config

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/parts/placement"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// threeShards returns a layout file with three shards and these lines at its top.
func threeShards(top string) string {
	text := top + "\n[[coordinator]]\nreplica = 1\naddress = \"127.0.0.1:7000\"\n"
	for _, id := range []string{"1", "4", "5"} {
		text += "[[shard]]\nid = " + id + "\n[[shard.replica]]\nreplica = 1\naddress = \"127.0.0.1:710" + id + "\"\n"
	}
	return text
}

// Splits and pins may be in any order. Keys are case-sensitive.
func TestSplitsAndPins(t *testing.T) {
	const pins = "[[pin]]\noid = \"Z\"\nshard = 1\n[[pin]]\noid = \"B\"\nshard = 4\n"
	layout, err := ReadLayout(writeLayout(t, threeShards("PLACEMENT = \"Range\"\nsplits = [\"n\", \"G\"]\n"+pins)))
	require.NoError(t, err)
	first := NodeConfigs(layout, "000102030405060708090a0b0c0d0e0f")[0]
	m, err := InitialShardMap(first)
	require.NoError(t, err)
	require.Equal(t, pb.Technique_TECHNIQUE_NAMES, m.GetTechnique())
	require.Equal(t, []uint32{1, 4, 5, 5}, m.GetSlots()[:4])
	require.Equal(t, [][]byte{[]byte("G"), []byte("n")}, m.GetPlacement().GetSplits())
	require.Equal(t, "B Z", string(m.GetPlacement().GetPins()[0].GetOid())+" "+string(m.GetPlacement().GetPins()[1].GetOid()))
	require.Equal(t, []uint32{1, 0}, []uint32{m.GetPlacement().GetPins()[0].GetSlot(), m.GetPlacement().GetPins()[1].GetSlot()})

	layout, err = ReadLayout(writeLayout(t, threeShards(pins)))
	require.NoError(t, err)
	m, err = InitialShardMap(NodeConfigs(layout, "000102030405060708090a0b0c0d0e0f")[0])
	require.NoError(t, err)
	require.Empty(t, m.GetPlacement().GetSplits())
	even := placement.Even([]uint32{1, 4, 5})
	require.Equal(t, even[:], m.GetSlots())
	require.EqualValues(t, 4, m.GetSlots()[m.GetPlacement().GetPins()[0].GetSlot()])
}

func TestBadSplitsAndPins(t *testing.T) {
	long := strings.Repeat("x", 5000)
	pin := func(oid, shard string) string { return "[[pin]]\noid = \"" + oid + "\"\nshard = " + shard + "\n" }
	for top, says := range map[string]string{
		"placement = \"range\"":                                     "3 shards need 2 splits, found 0",
		"placement = \"range\"\nsplits = [\"a\"]":                   "found 1",
		"placement = \"range\"\nsplits = [\"a\", \"b\", \"c\"]":     "found 3",
		"placement = \"range\"\nsplits = [\"a\", \"a\"]":            "split \"a\" is given twice",
		"placement = \"range\"\nsplits = [\"\", \"a\"]":             "a split is empty",
		"placement = \"range\"\nsplits = [\"a\", \"" + long + "\"]": "key has 5000 bytes",
		"splits = [\"a\", \"b\"]":                                   "splits require placement = \"range\"",
		pin("a", "2"):                                               "\"a\" is pinned to shard 2, which does not exist",
		pin("a", "0"):                                               "\"a\" is pinned to shard 0",
		pin("a", "1") + pin("a", "4"):                               "\"a\" is pinned twice",
		pin("", "1"):                                                "a pin to shard 1: ",
		strings.Repeat(pin("a", "1"), placement.PinsMax+1):          "\"a\" is pinned twice",
	} {
		path := writeLayout(t, threeShards(top))
		_, err := ReadLayout(path)
		require.ErrorIs(t, err, ErrConfig, top)
		require.NotErrorIs(t, err, txn.ErrLimit, "the command would end as if a transaction were too large")
		require.ErrorContains(t, err, says)
		require.ErrorContains(t, err, path)
		require.Less(t, len(err.Error()), 400)
	}
	layout := localLayout(t)
	for i := range placement.PinsMax + 1 {
		layout.Pins = append(layout.Pins, Pin{OID: strings.Repeat("p", i+1), Shard: 1})
	}
	require.ErrorContains(t, layout.Validate(), "at most 1023 and 1000")
}
