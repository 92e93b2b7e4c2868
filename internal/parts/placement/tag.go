package placement

import "strings"

// Tag returns a key's hash tag: the bytes between its first '{' and the next '}'. It returns "" if there are none.
func Tag(oid string) string {
	tag, _ := cutTag(oid)
	return tag
}

// cutTag returns a key's hash tag, and the part of the key before the tag's closing brace.
func cutTag(oid string) (tag, before string) {
	start := strings.IndexByte(oid, '{') + 1
	length := strings.IndexByte(oid[start:], '}')
	if start == 0 || length <= 0 {
		return "", ""
	}
	return oid[start : start+length], oid[:start+length]
}

// rangeTag returns the hash tag that all keys in [from, to) have, or "" if their tags may differ. An empty to means no
// upper bound.
func rangeTag(from, to string) string {
	tag, before := cutTag(from)
	// All keys from `from` up to before+"~" begin with before+"}", because '~' follows '}'.
	if to == "" || to > before+"~" {
		return ""
	}
	return tag
}
