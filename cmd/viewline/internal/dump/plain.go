package dump

import (
	"encoding/base64"
	"strings"
)

// decodePlain decodes valid UTF-8 that has exactly the layout of an export, and no escapes. Package json would scan
// such a record up to six times.
func decodePlain(object string) (record jsonRecord, ok bool) {
	if record.Key, object, ok = cutBytes(object, `{"key":`); !ok {
		return record, false
	}
	if record.Value, object, ok = cutBytes(object, `,"value":`); !ok || object == "}" {
		return record, ok
	}
	record.Expires, object, ok = cutString(object, `,"expires":"`)
	return record, ok && object == "}"
}

// cutBytes decodes the string or base64 object that follows a prefix.
func cutBytes(text, prefix string) (data []byte, rest string, ok bool) {
	if content, rest, ok := cutString(text, prefix+`"`); ok {
		return []byte(content), rest, true
	}
	encoded, rest, ok := cutString(text, prefix+`{"base64":"`)
	if !ok {
		return nil, "", false
	}
	data, err := base64.StdEncoding.DecodeString(encoded)
	rest, ok = strings.CutPrefix(rest, "}")
	return data, rest, ok && err == nil
}

// cutString returns the text between a prefix and the next quote, unless that has an escape or needs one.
func cutString(text, prefix string) (content, rest string, ok bool) {
	if text, ok = strings.CutPrefix(text, prefix); !ok {
		return "", "", false
	}
	for i := 0; i < len(text) && text[i] >= ' ' && text[i] != '\\'; i++ {
		if text[i] == '"' {
			return text[:i], text[i+1:], true
		}
	}
	return "", "", false
}
