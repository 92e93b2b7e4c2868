package table

import (
	"encoding/json"
	"encoding/json/jsontext"
	"reflect"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

type (
	textual struct{ text string }
	wrapped struct {
		text string
		self *wrapped
	}
	quoted struct {
		Text string `json:",string"`
	}
	unexported   struct{ Text string }
	appended     struct{ text []byte }
	streamedText struct{ text string }
)

func (t textual) MarshalText() ([]byte, error) { return []byte(t.text), nil }

func (a appended) AppendText(to []byte) ([]byte, error) { return append(to, a.text...), nil }

func (s streamedText) MarshalJSONTo(e *jsontext.Encoder) error {
	return e.WriteToken(jsontext.String(s.text))
}

func (w *wrapped) MarshalJSON() ([]byte, error) { return json.Marshal(w.text) }

func TestInvalidUTF8IsRefusedEverywhere(t *testing.T) {
	type row struct {
		Value   any
		Own     wrapped
		Ignored string `json:"-"`
		Binary  []byte
		*unexported
	}
	places := func(text string) map[string]row {
		cyclic := &wrapped{text: text}
		cyclic.self = cyclic
		return map[string]row{
			"string":   {Value: text},
			"pointer":  {Value: &text},
			"slice":    {Value: []any{nil, [1]string{text}}},
			"map key":  {Value: map[string]int{text: 1}},
			"map":      {Value: map[int]string{1: text}},
			"quoted":   {Value: quoted{text}},
			"embedded": {unexported: &unexported{text}},
			"text":     {Value: textual{text}},
			"text key": {Value: map[textual]int{{text}: 1}},
			"appended": {Value: appended{[]byte(text)}},
			"streamed": {Value: streamedText{text}},
			"own":      {Own: *cyclic},
			"raw":      {Value: json.RawMessage(`"` + text + `"`)},
		}
	}
	for text, want := range map[string]error{"caf\xe9": ErrInvalid, "café": nil, "\ufffd": nil, `\ufffd`: nil} {
		for place, value := range places(text) {
			value.Ignored, value.Binary = "\xff", []byte{0xff}
			encoded, err := json.Marshal(&value)
			require.NoError(t, err)
			assert.ErrorIs(t, checkText(reflect.ValueOf(&value).Elem(), encoded), want, "%q in %s", text, place)
		}
	}
}

func TestEveryWriteRefusesInvalidUTF8(t *testing.T) {
	runBackends(t, func(f *fixture) {
		users, invalid := f.open(), user{ID: 1, Notes: "caf\xe9"}
		require.NoError(f, put(f, users, user{ID: 1}))
		_, _, rewriteErr := users.Rewrite(f.ctx, Query{}, func(user) (user, error) { return invalid, nil })
		tx := f.clerk.Begin()
		defer tx.Abort()
		for _, err := range []error{rewriteErr, users.Put(f.ctx, tx, invalid), users.InsertMulti(f.ctx, tx, invalid)} {
			require.ErrorIs(f, err, ErrInvalid)
			require.ErrorContains(f, err, `"caf\xe9"`)
		}
		require.NoError(f, users.DeleteMulti(f.ctx, tx, invalid))
	})
}
