package testutil

import (
	"math/rand/v2"
	"strings"
)

// drawAwkward returns text that needs care in JSON, in Go's quoted strings, in tuples or in a terminal.
func drawAwkward(random *rand.Rand) string {
	texts := []string{
		`"`, `\`, "<", ">", "&", "/", " ", "#", "`", "(", "-", "\x7f", "é", "世界", "e\u0301", "\U0001f600", "\u00a0",
		"\u2027", "\u2028", "\u2029", "\ufeff", "\ufffc", "\ufffd", "\x1b[31m", "\x02a\x00", "\x15\x07",
		strings.Repeat("long", 300),
	}
	return texts[random.IntN(len(texts))]
}

// drawInvalid returns what is not UTF-8: a stray byte, a truncated character, a surrogate or an overlong form.
func drawInvalid(random *rand.Rand) string {
	texts := []string{"\xff", "\xe2\x80", "\xed\xa0\x80", "\xc0\xaf"}
	return texts[random.IntN(len(texts))]
}

// DrawText returns a key or a value for a test of an encoder. It may be empty, and is usually valid UTF-8.
func DrawText(random *rand.Rand) string {
	var text strings.Builder
	for range random.IntN(6) {
		switch kind := random.IntN(20); {
		case kind == 0:
			text.WriteString(drawInvalid(random))
		case kind < 4:
			text.WriteByte(byte(random.IntN(0x80)))
		case kind < 11:
			text.WriteString(drawAwkward(random))
		default:
			text.WriteString("plain_text/0123456789"[:random.IntN(20)])
		}
	}
	return text.String()
}
