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
		line := jsonRecord{Key: jsonText{strictjson.Bytes(record.Key)}, Value: jsonText{record.Value}}
		if random.IntN(2) == 0 {
			record.Expires = txn.TimestampAt(1<<40 + random.Uint64N(1<<40))
			line.Expires = fmt.Sprint(uint64(record.Expires))
		}
		records = append(records, record)
		require.NoError(t, encoder.Encode(line))
	}
	require.Equal(t, want.String(), encode(t, NewJSONWriter, records...))
}

func TestNumbersAndBooleansKeepTheirText(t *testing.T) {
	const file = `[{"key":"a","value":40},{"key":7,"value":-1.50e3},{"key":"id","value":1152921504606846977},
		{"key":"on","value":true},{"key":"off", "value": false }]`
	records, warnings := summarize(t, file, Options{})
	require.Equal(t, "a=40|7=-1.50e3|id=1152921504606846977|on=true|off=false", records)
	require.Empty(t, warnings)
}
