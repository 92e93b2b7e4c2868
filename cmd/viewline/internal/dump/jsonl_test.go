package dump

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cmd/viewline/internal/strictjson"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/txn"
)

func TestJSONWriterEqualsPackageJSON(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 0))
	var records []Record
	var want strings.Builder
	encoder := json.NewEncoder(&want)
	encoder.SetEscapeHTML(false)
	for range 2000 {
		record := Record{Key: testutil.DrawText(random), Value: []byte(testutil.DrawText(random))}
		line := jsonRecord{Key: strictjson.Bytes(record.Key), Value: record.Value}
		if random.IntN(2) == 0 {
			record.Expires = txn.TimestampAt(1<<40 + random.Uint64N(1<<40))
			line.Expires = fmt.Sprint(uint64(record.Expires))
		}
		records = append(records, record)
		require.NoError(t, encoder.Encode(line))
	}
	require.Equal(t, want.String(), encode(t, NewJSONWriter, records...))
}
