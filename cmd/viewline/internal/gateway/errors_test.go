package gateway

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/txn"
)

// details returns an error's code, key, value and truncated in JSON, separated by spaces.
func (r response) details() string {
	var e struct{ Code, Key, Value, Truncated json.RawMessage }
	json.Unmarshal([]byte(r.body), &e)
	parts := []string{string(e.Code), string(e.Key), string(e.Value), string(e.Truncated)}
	return strings.TrimSpace(strings.Join(parts, " "))
}

func TestAFailureNamesItsKeyAndValue(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		f.put("%FF", "\xfe")
		f.put("empty", "")
		f.put("n", "3")
		for i, row := range []struct{ body, want string }{
			{
				`{"expect": [{"key": {"base64": "/w=="}, "value": ""}]}`,
				`"condition_failed" {"base64":"/w=="} {"base64":"/g=="}`,
			},
			{`{"expect": [{"key": "absent", "value": ""}]}`, `"condition_failed" "absent" null`},
			{`{"expect": [{"key": "empty", "value": null}]}`, `"condition_failed" "empty" ""`},
			{`{"expect": [{"key": "n", "value": "3"}, {"key": "n", "value": "4"}]}`, `"condition_failed" "n" "3"`},
			{`{"writes": [{"op": "max", "key": "empty", "number": 1}]}`, `"operation_failed" "empty" ""`},
			{addWith(`"number": 9223372036854775807`), `"operation_failed" "n" "3"`},
			{addWith(`"number": -5, "lower": 0`), `"out_of_bounds" "n" "-2"`},
			{`{"writes": [{"op": "delete", "key": ""}]}`, `"invalid"`},
		} {
			header := fmt.Sprint("Idempotency-Key: ", i)
			for _, headers := range [][]string{nil, {header}, {header}} {
				assert.Equal(t, row.want, f.try("POST", "/v1/commit", row.body, headers...).details(), headers)
			}
		}
		for _, method := range []string{"GET", "PUT", "DELETE"} {
			assert.Equal(t, `"condition_failed" "n" "3"`, f.do(412, method, "/v1/keys/n", "", `If-Match: "0"`).details())
		}
		assert.Equal(t, `"condition_failed" "k" null`, f.do(412, "PUT", "/v1/keys/k", "", "If-Match: *").details())
		assert.Equal(t, `"condition_failed" "n" "3"`, f.do(412, "PUT", "/v1/keys/n", "", "If-None-Match: *").details())
	})
}

func TestALargeValueIsTruncatedInARecordAndWithoutRoom(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		const body = `{"writes": [{"op": "append", "key": "k", "value": "x"}]}`
		value := strings.Repeat("x", txn.ValueBytesMax)
		f.put("k", value)
		require.True(t, f.commit(422, body, "Idempotency-Key: 1").details() == `"operation_failed" "k" "`+value+`"`)
		truncated := `"operation_failed" "k" "` + value[:truncatedValueBytes] + `" true`
		require.Equal(t, truncated, f.commit(422, body, "Idempotency-Key: 1").details())
		f.buffered.Add(bufferedBytesMax - 1000)
		require.Equal(t, truncated, f.commit(422, body).details())
	})
}

func TestAFailedConditionPrecedesAFailedOperation(t *testing.T) {
	onBackends(t, 1, func(t *testing.T, f *fixture) {
		f.put("text", "x")
		const sell = `{"op": "add", "key": "n", "number": -1, "lower": 0}`
		for i := range 4 { // on both shards
			order := fmt.Sprint("order", i)
			f.put(order, "placed")
			for _, writes := range []string{
				sell,
				sell + "," + sell,
				sell + "," + putNumber("n", 1),
				putNumber("n", 0) + "," + sell,
				`{"op": "add", "key": "text", "number": 1}`,
				`{"op": "put", "key": "n", "value": "x"}, {"op": "add", "key": "n", "number": 1}`,
			} {
				for _, seen := range []string{f.read(`{}`).Seen, f.read(`{"keys": ["n", "text"]}`).Seen} {
					const format = `{"seen": [%q], "expect": [{"key": %q, "value": %s}], "writes": [%s]}`
					r := f.try("POST", "/v1/commit", fmt.Sprintf(format, seen, order, "null", writes))
					assert.Equal(t, `"condition_failed" "`+order+`" "placed"`, r.details(), writes)
					f.commit(422, fmt.Sprintf(format, seen, order, `"placed"`, writes))
				}
			}
		}
	})
}
