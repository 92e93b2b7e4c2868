package strictjson

import (
	jsonv1 "encoding/json"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
)

var errRepeated = errors.New("a field is repeated")

// DecodeUnique is Decode for an object whose fields are strings or Bytes. It also rejects a repeated field, and reads
// the text only once. Its errors are short, and name no Go types.
func DecodeUnique(data []byte, into any) error {
	err := json.Unmarshal(data, into,
		json.RejectUnknownMembers(true),
		json.MatchCaseInsensitiveNames(true),
		jsonv1.MatchCaseSensitiveDelimiter(true),
		jsonv1.ParseBytesWithLooseRFC4648(true),
		jsontext.AllowInvalidUTF8(true), // Bytes rejects it, and names the remedy
	)
	if syntax, ok := errors.AsType[*jsontext.SyntacticError](err); ok {
		if errors.Is(err, jsontext.ErrDuplicateName) {
			return fmt.Errorf("%w: %.50q", errRepeated, syntax.JSONPointer.LastToken())
		}
		if rest := data[min(syntax.ByteOffset, int64(len(data))):]; len(rest) > 0 {
			return fmt.Errorf("invalid JSON at %.20q: %w", rest, syntax.Err)
		}
		return syntax.Err
	}
	semantic, ok := errors.AsType[*json.SemanticError](err)
	switch {
	case !ok:
		return err
	case errors.Is(err, json.ErrUnknownName):
		return fmt.Errorf("unknown field %.50q", semantic.JSONPointer.LastToken())
	case semantic.Err == nil:
		return fmt.Errorf("%s must be a string", semantic.JSONPointer.LastToken())
	default:
		return semantic.Err
	}
}
