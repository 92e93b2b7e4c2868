package shardserver

import (
	"encoding/hex"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/viewline/viewline/internal/parts/lineage"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn/history"
)

func TestLineageFormats(t *testing.T) {
	spans := []lineage.Span{{Term: 7, After: 1, UpTo: 2}}
	term, page := history.BeginTerm{Number: 1, ID: 7}, history.Import{Move: 1, Objects: []history.Object{}, Lineage: spans}
	for _, test := range []struct {
		operation history.Operation
		message   *pb.ShardOperation
		field     string
	}{
		{term, beginTermOperation(term), "390700000000000000"},
		{page, importOperation(importMessage(&page)), "320d09070000000000000010011802"},
	} {
		encoded, err := encodeOperation(test.message)
		require.NoError(t, err)
		require.Contains(t, hex.EncodeToString(encoded), test.field)
		decoded, err := DecodeOperation(encoded)
		require.NoError(t, err)
		require.Equal(t, test.operation, decoded)
	}

	message := headerMessage(history.Header{Format: history.FormatNewest, Lineage: spans, CopyLineage: spans})
	encoded, err := proto.Marshal(message)
	require.NoError(t, err)
	require.Contains(t, hex.EncodeToString(encoded), "9a010d09070000000000000010011802"+"a2010d09070000000000000010011802")
	parsed, err := parseHeader(message)
	require.NoError(t, err)
	require.Equal(t, spans, parsed.(history.Header).Lineage)
	require.Equal(t, spans, parsed.(history.Header).CopyLineage)
}
